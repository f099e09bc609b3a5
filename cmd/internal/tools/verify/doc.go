// Package verify finds out what a storage lacks of what its servers have. It reads both through package fetch, in pieces
// that bound its memory, and lets package compare judge each piece.
//
// What is compared with what:
//
//	options.go     what the command line and a node say
//	open.go        which entry of remote_write is meant, and which servers form a group
//	tenant.go      which tenant is read, and which one a refill would write to
//	naming.go      the labels that a server's series has in the storage
//	added.go       which of the series that a query shows are the storage's own, and which labels it adds
//	sites.go       sites that only look like replicas
//	backlog.go     what is still on its way
//
// Reading:
//
//	window.go      time in windows of an hour at most, each with all its series `up`
//	sample.go      a series of each metric of each job
//	slices.go      all series of a window, a part at a time
//	large.go       an instance that is too large for one slice
//	split.go       native histograms that a storage keeps as several series
//
// A server shows only today's configuration, so a series that the storage lacks need not be missing:
//
//	view.go        one comparison, with the verdict on each absence
//	search.go      whether absent series are stored under other labels
//	candidates.go  the stored series that this search tries
//	change.go      a change of labels
//	relabelled.go  the changes that were found, applied to all series
//	filtered.go    whether a filter may have dropped a series
//	jobs.go        which metrics of a job are stored at a time
//
// Results:
//
//	verify.go      which series are checked
//	tally.go       findings, merged into periods
//	report.go      the report
//	plan.go        the periods that a refill reads
//	refill.go      their fills, as remote-write bodies
package verify
