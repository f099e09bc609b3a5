package egress

import (
	"context"
	"fmt"
)

// AwaitChanges blocks until delivery reflects the current state and configuration. When it returns, a paused or removed
// destination has no request in flight, and gets no more. On a node that is not the leader it returns immediately.
func (e *Egress) AwaitChanges(ctx context.Context) error {
	done := make(chan struct{})
	e.mu.Lock()
	if !e.leading {
		e.mu.Unlock()
		return nil
	}
	e.awaiting = append(e.awaiting, done)
	e.mu.Unlock()
	notify(e.changed)
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the change is recorded, but delivery has not applied it yet: %w", context.Cause(ctx))
	}
}

// takeAwaiting removes and returns the channels on which AwaitChanges calls are blocked. The caller closes them once it
// has started and stopped the deliveries according to the current state and configuration.
func (e *Egress) takeAwaiting() []chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	awaiting := e.awaiting
	e.awaiting = nil
	return awaiting
}

func closeAll(list []chan struct{}) {
	for _, c := range list {
		close(c)
	}
}
