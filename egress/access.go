package egress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm/wire"
)

// CheckAccess sends a write without samples to a destination, over a new connection. It works on any node. It returns
// nil if the request has passed the storage's authentication, even if the storage refuses empty writes. isDenied is
// true if there was no response, or if the request was not allowed. Other errors, such as a 503, say nothing about
// this node's access.
func (e *Egress) CheckAccess(ctx context.Context, name, tenant string) (isDenied bool, _ error) {
	e.mu.Lock()
	t := e.targets[name]
	e.mu.Unlock()
	if t == nil {
		return false, fmt.Errorf("destination %q is not in this node's configuration", name)
	}
	c, err := t.client.Detached()
	if err != nil {
		return true, err
	}
	defer c.Close()
	answer := c.Send(ctx, emptyRequest(tenant))
	if answer.Status == http.StatusUnsupportedMediaType && t.Protocol == wire.V2 {
		body, err := (&writev2.Request{Symbols: []string{""}}).Marshal()
		if err != nil {
			return false, err
		}
		answer = c.Send(ctx, client.Request{Tenant: tenant, Protocol: wire.V2, Body: wire.Compress(nil, body)})
	}
	switch answer.Outcome {
	case client.Delivered, client.Refused:
		return false, nil
	case client.Cancelled:
		return true, cmp.Or(context.Cause(ctx), context.Canceled)
	}
	return answer.Status == 0 || answer.Outcome == client.NotAllowed, errors.New(answer.String())
}
