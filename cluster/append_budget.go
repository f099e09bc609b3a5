package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft bounds an AppendEntries RPC only by the number of its entries, which allows 16 MiB. On a thin link that takes a
// minute, and one cut connection loses all of it. So each follower has a budget of bytes, which follows the time that
// its RPCs take.
const (
	appendTimeAim   = 2 * time.Second
	appendBytesMin  = 256 << 10 // the largest entry, and a second at 2 Mbit/s
	appendGrowthMax = 4         // the factor by which one RPC can raise the budget
)

// appendBudgets holds the budget of each follower. The zero value is ready for use.
type appendBudgets struct {
	mu    sync.Mutex
	bytes map[raft.ServerID]int // a follower that is missing has appendBytesMin
}

func (b *appendBudgets) get(id raft.ServerID) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(b.bytes[id], appendBytesMin)
}

func (b *appendBudgets) set(id raft.ServerID, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes <= appendBytesMin {
		delete(b.bytes, id)
		return
	}
	if b.bytes == nil {
		b.bytes = map[raft.ServerID]int{}
	}
	b.bytes[id] = bytes
}

// AppendEntries implements raft.Transport. It shortens the request to the follower's budget. Raft reads from the request
// how far the follower has come, and sends the rest with its next RPC.
func (t *raftTransport) AppendEntries(
	id raft.ServerID, address raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if len(request.Entries) == 0 {
		return t.sendAppend(id, address, request, response)
	}
	budget := t.budgets.get(id)
	bytes, isShortened := shortenAppend(request, budget)
	began := time.Now()
	err := t.sendAppend(id, address, request, response)
	switch took := time.Since(began); {
	case err != nil:
		t.budgets.set(id, appendBytesMin)
	case isShortened || took > appendTimeAim: // a small and quick RPC says nothing about the link
		t.budgets.set(id, int(min(float64(bytes)*appendTimeAim.Seconds()/took.Seconds(), float64(budget*appendGrowthMax))))
	}
	return err
}

// shortenAppend removes the entries beyond a budget from a request, but never the first. It returns the bytes that stay.
func shortenAppend(request *raft.AppendEntriesRequest, budget int) (bytes int, isShortened bool) {
	for i, entry := range request.Entries {
		if i > 0 && bytes+len(entry.Data) > budget {
			request.Entries = request.Entries[:i]
			// A follower commits up to this index or the end of its own log, which may still have entries of an old
			// leader behind those of this request.
			request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.Entries[i-1].Index)
			return bytes, true
		}
		bytes += len(entry.Data)
	}
	return bytes, false
}
