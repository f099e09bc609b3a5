package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"

	"github.com/prometheus/common/config"
)

// roundRobin returns a dialer that connects to each address of a name in turn. If one fails, it tries the others.
func roundRobin(dial config.DialContextFunc, lookUp func(context.Context, string) ([]string, error)) config.DialContextFunc {
	var turn atomic.Uint64
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		list, err := lookUp(ctx, host)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		list = slices.Sorted(slices.Values(list)) // a server that rotates its response could cancel out the turns
		first := turn.Add(1)
		err = errors.New("the name has no address")
		for i := range uint64(len(list)) {
			var c net.Conn
			c, err = dial(ctx, network, net.JoinHostPort(list[(first+i)%uint64(len(list))], port))
			if err == nil {
				return c, nil
			}
		}
		return nil, err
	}
}
