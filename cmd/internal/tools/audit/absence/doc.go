// Package absence gives the verdict on a series that the storage lacks. A server shows only today's configuration, so such
// a series need not be missing. The package sees servers and storage only through a Reader. ../DECISIONS.md lists the
// verdicts.
//
//	judge.go       one comparison, with the verdict on each absence
//	search.go      whether absent series are stored under other labels
//	candidates.go  the stored series that this search tries
//	change.go      a change of labels
//	relabelled.go  the changes that were found, applied to all series
//	gaps.go        the verdicts within a gap that the cluster lists
//	side.go        what the storage lacks in the minutes beside such a gap
//	evidence.go    the verdict that follows from both sides
//	early.go       losses that begin before their gap
//	restart.go     old timestamps that a restarted server does not send
//	spelling.go    buckets that the storage has in another spelling
//	presence.go    whether the group is stored at a time, and from which server
//	filtered.go    elsewhere, whether a filter may have dropped a series
//	jobs.go        which metrics of a job are stored at a time
package absence
