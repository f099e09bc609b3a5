package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
)

// A follower must not learn of a commit beyond the entries that it has compared with its own.
func TestShortenedAppendCommitsOnlyItsEntries(t *testing.T) {
	for budget, want := range map[int]struct{ entries, commit uint64 }{
		0: {1, 11}, 199: {1, 11}, 200: {2, 12}, 300: {3, 20},
	} {
		request := raft.AppendEntriesRequest{PrevLogEntry: 10, LeaderCommitIndex: 20}
		for index := uint64(11); index <= 13; index++ {
			request.Entries = append(request.Entries, &raft.Log{Index: index, Data: make([]byte, 100)})
		}
		shortenAppend(&request, budget)
		expect.Equal(t, "entries", uint64(len(request.Entries)), want.entries)
		expect.Equal(t, "commit index", request.LeaderCommitIndex, want.commit)
	}
}
