// Package absence decides why a series is absent from the storage. A server shows only its current configuration, so an
// absent series may have been filtered or relabelled at the time rather than lost. The package accesses the servers and
// the storage only through a Reader. ../DECISIONS.md lists the verdicts.
//
//	judge.go         one comparison, with the verdict on each absence
//	search.go        whether absent series are stored under other labels
//	candidates.go    the stored series that this search tries
//	change.go        a change of labels
//	relabelled.go    the changes that were found, applied to all series
//	gaps.go          the steps for the gaps that the cluster lists
//	survey.go        reads one record per absence around such a gap
//	survey_edges.go  whether a series is stored at the edges of the gap
//	survey_sides.go  finds the minutes before and after the gap in which the group is stored
//	side.go          those minutes (a "side"), and what is missing from the storage in them
//	record.go        the records
//	rules.go         turns records into verdicts, and reads nothing
//	spelling.go      buckets that the storage has in another spelling
//	presence.go      whether the group is stored at a time, and from which server
//	filtered.go      outside listed gaps, whether a filter may have dropped a series
//	jobs.go          which metrics of a job are stored at a time
package absence
