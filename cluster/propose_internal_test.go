package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

func TestWrapProposalError(t *testing.T) {
	for err, certain := range map[error]bool{
		raft.ErrNotLeader: true, raft.ErrEnqueueTimeout: true, raft.ErrLeadershipTransferInProgress: true,
		raft.ErrLeadershipLost: false, raft.ErrRaftShutdown: false, errors.New("disk"): false, context.DeadlineExceeded: false,
	} {
		got := wrapProposalError(err)
		if errors.Is(got, ErrNotLeader) != certain || errors.Is(got, ErrUncertain) == certain || !errors.Is(got, err) {
			t.Errorf("%v is wrapped as %v", err, got)
		}
	}
}
