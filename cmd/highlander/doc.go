// Command highlander runs a node, and operates and inspects the cluster it belongs to.
//
// # Flow
//
//	args ─▶ commandLine (order, help, usage errors) ─▶ urfave/cli (values) ─▶ one command ─▶ nodeClient, server, wal or config ─▶ printer
//
// main.go starts and ends the process. Every command group has a file of its own, which reads from the flags to the output. A command is a
// function of an invocation: its flags and arguments, the node that they name (nodeClient), and the printer.
//
// # Invariants
//
//	CLI-1  The exit status is 0 for done, 1 for failed (the reason is on stderr, or was printed) and 2 for a command line that makes
//	       no sense: an unknown command or flag, a missing or surplus argument, a value that cannot be read, a second
//	       value for a flag that takes one.
//	CLI-2  Flags work before and after arguments, and before and after the command; `--` ends them.
//	CLI-3  A flag beats its environment variable, which beats the file, which beats the default. An empty variable is none.
//	CLI-4  Nothing that came over the network reaches a terminal unquoted: sources choose their own names.
//	CLI-5  With `--output json`, standard output holds JSON and nothing else. It has fields, not sentences.
//	CLI-6  A command that drops samples says how many, and asks. Without a terminal it needs --yes.
//	CLI-7  Without --wide no line of a table is wider than the terminal, or than 100 characters without one. Names are
//	       shortened first; then the last columns, which are the least useful, are left out.
//	CLI-8  The JSON of a command that changes something has the field changed, which is false if there was nothing to do.
//
// # Checks
//
// There is one list for each way to look, and each uses the one before it:
//
//	config.Validate   values                                     run, config check, doctor
//	config.Check      files, addresses and URLs that they name   config check, doctor
//	doctor            nodes, destinations, clocks                doctor
//	api.Problem       the running cluster                        status, doctor
//
// # Decisions
//
// urfave/cli stops reading flags at the first argument and exits 3 on an unknown command. commandline.go puts the command line in order
// first, from the same command tree that urfave/cli runs. A command's ArgsUsage says how many arguments it takes. The help text is written
// here too (help.go), because some sixty flags read better in sections. So is the manual page: the library's shows flags as `--x="": FILE`.
// Completion comes from the library.
//
// HIGHLANDER_URL names the web port of a node, which answers only commands that read. A command that needs the admin socket then fails,
// unless a flag names the socket or the data directory. Otherwise the node on this machine, perhaps of another cluster, would get it.
//
// With --config.file, a command reads only storage.path of the file: `status` is needed most while the file has an error.
//
// `cluster init` keeps no state of its own. The folders that it has written tell it which nodes there are.
package main
