package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft limits an AppendEntries RPC only by its number of entries, which allows 16 MiB. On a slow link that takes a
// minute, and one broken connection loses the whole RPC. So each follower has a byte budget, which adapts to how long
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

// get returns how many bytes of entries the next AppendEntries RPC to a follower may carry.
func (b *appendBudgets) get(id raft.ServerID) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(b.bytes[id], appendBytesMin)
}

// set stores a follower's budget. A budget at or below the minimum is the default, and needs no entry.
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

// AppendEntries implements raft.Transport. It shortens the request to the follower's budget. Raft reads from the
// request how far the follower has come, and sends the rest with its next RPC. The budget is then adjusted so that an
// RPC takes about appendTimeAim, and falls to the minimum after an error. On a slow link, a broken connection then
// loses little progress.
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
	case isShortened || took > appendTimeAim: // a small, fast RPC says nothing about the link
		t.budgets.set(id, int(min(float64(bytes)*appendTimeAim.Seconds()/took.Seconds(), float64(budget*appendGrowthMax))))
	}
	return err
}

// shortenAppend removes the entries that exceed the budget from a request, but always keeps the first entry. It returns
// the size of the remaining entries.
func shortenAppend(request *raft.AppendEntriesRequest, budget int) (bytes int, isShortened bool) {
	for i, entry := range request.Entries {
		if i > 0 && bytes+len(entry.Data) > budget {
			request.Entries = request.Entries[:i]
			// A follower commits up to this index or to the end of its own log. After the entries of this request, that
			// log may still contain entries of an old leader, which must not be committed.
			request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.Entries[i-1].Index)
			return bytes, true
		}
		bytes += len(entry.Data)
	}
	return bytes, false
}
