package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// electionsKept bounds the elections that a node remembers.
const electionsKept = 100

// elections records when this node requested votes, or received a vote request, because a leader was silent. Leadership
// transfers do not count. Neither do the attempts of a node that is cut off, which never gets past the pre-vote.
type elections struct {
	mu    sync.Mutex
	term  uint64
	times []time.Time
}

// record counts a vote request as an election if it is the first of a new term and not part of a leadership transfer.
// Only the last electionsKept elections are remembered.
func (e *elections) record(request *raft.RequestVoteRequest) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if request.Term > e.term && !request.LeadershipTransfer {
		e.times = append(e.times[max(0, len(e.times)+1-electionsKept):], time.Now())
	}
	e.term = max(e.term, request.Term)
}

// observer returns a Raft observer that records the vote requests of other nodes. The filter does the recording and
// always returns false, so the observer needs no channel.
func (e *elections) observer() *raft.Observer {
	return raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if request, is := o.Data.(raft.RequestVoteRequest); is {
			e.record(&request)
		}
		return false
	})
}

// RequestVote implements raft.Transport, and records this node's own requests.
func (t *raftTransport) RequestVote(
	id raft.ServerID, address raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	t.instance.node.elections.record(request)
	return t.NetworkTransport.RequestVote(id, address, request, response)
}

// Elections returns the number of recent unplanned elections that this node took part in. within is how far to look
// back.
func (n *Node) Elections(within time.Duration) (count int) {
	n.elections.mu.Lock()
	defer n.elections.mu.Unlock()
	for _, at := range n.elections.times {
		if time.Since(at) <= within {
			count++
		}
	}
	return count
}
