// Package config is the configuration of a node: plain structs with defaults, read from a strict YAML file, with single keys laid over it
// from flags and environment variables.
//
// # Flow
//
//	Default ─▶ Load (strict decoding, remembers lines) ─▶ Set, AddRemoteWrite (flags, environment) ─▶ Validate (values) ─▶ Check (files)
//
// Load does not validate, because a flag may correct an error in the file: a public bind address in the file, and `--cluster.insecure` on
// the command line. The caller validates. Check reads the files that the configuration names, for `highlander config check` and `doctor`.
//
// # Invariants
//
//	CFG-1  An unknown key is an error with its line and the nearest valid key, at any depth, also in the parts that belong to
//	       Prometheus' libraries.
//	CFG-2  Every scalar key has one row in the table of settings, and through it a flag and an environment variable of the same name.
//	CFG-3  An error names the key, the place of its value (file and line, flag or variable) and what was expected there.
//	CFG-4  No secret leaves this package except in the struct itself: not in Marshal, not in Hash, not in an error.
//	CFG-5  Two nodes with the same Hash decide alike. Keys that may differ from node to node (names, paths, addresses, sizes of
//	       disks, files with credentials) are not part of it.
//	CFG-6  The file that `config default` prints has every scalar key at its default.
//	CFG-7  Another spelling of a value (spelling.go) counts only if the value cannot be used as it stands. So a file
//	       that works keeps its meaning. For the same reason, variables are expanded only on request.
//
// # Decisions
//
// The decoder walks the YAML tree along the struct types. The library's own strict mode (KnownFields) names Go types instead of keys and
// suggests nothing. Where a type of Prometheus reads itself, it ends at the first error and loses the line.
//
// Hash covers only values that differ from their defaults. A version with a new key then does not look like a node with another
// configuration during a rolling upgrade.
//
// A remote_write section of Prometheus works as it is; only several entries need names. Keys that cannot apply are
// ignored, with one warning for all. Numbers that are too large are bounded, with a warning each. `google_iam` and a
// stateless `mode` are errors, because the storage might accept nothing without them.
//
// Destinations of `--remote-write.url` come in addition to those of the file. If they replaced them, the others' backlogs would grow
// because of a flag that was meant to add one.
//
// Validate reads the web configuration file, if it is there: `rate_limit` means 429, on which Prometheus drops samples, and a permission
// for a user that does not exist would shut out a whole team.
//
// Relative paths of files (credentials, certificates, the web configuration) are relative to the configuration file, as in Prometheus.
// `storage.path` is relative to the working directory, like its default and like the flag of the admin commands.
package config
