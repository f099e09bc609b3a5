// Package upgrade holds the built binary to what the releases have written and offered.
//
// For each release, testdata has these files, named by its commit. They are written once, and never again:
//
//	.tar.gz   a whole data directory that the release's binary has written by Fill
//	.json     what that directory holds, as a Fixture
//	.names    the flags, keys, variables, commands, routes, JSON fields and metrics of the release; only for the last one
//
// Since 1.10.0 that directory also has the files admin.spare and disk-shrunk; see ShrinkDisk. Since 1.11.0 it
// has min-free-bytes, and since 1.12.0 tenants.json.
//
// Since 1.4.0 there is a second directory, which FillWithGaps has written: .gaps.tar.gz, described by .gaps.json.
// Since 1.5.0 there is a third, which FillWithColumns has written: .columns.tar.gz, described by .columns.json.
// Since 1.6.0 there is a fourth, which FillWithPaths has written: .paths.tar.gz, described by .paths.json.
// Since 1.12.0 FillWithWitness has written those of a witness and of a full node that lags behind it: .witness.tar.gz,
// described by .witness.json, and .lagging.tar.gz.
// Since 1.13.0 MoveTeam has written one whose rules.json has a team that has just moved: .teams.tar.gz and .teams.json.
// Since 1.14.0 that move is in the state, and the log has the copy of a postponed sample.
//
// A release's .entries has an entry of each kind that its feature level has introduced, with the values of its fields.
// Level 6 has no kind of its own, so that of 1.5.0 has a batch whose body is in columns.
//
// `go run ./test/upgrade/writefixture COMMIT` writes those of a new release.
package upgrade
