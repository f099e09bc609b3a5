package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
)

const configPath = "/api/v1/status/config"

// ErrSeveralServers means that a URL leads to a load balancer, such as a Kubernetes Service.
var ErrSeveralServers = errors.New("leads to several servers")

// closing keeps a connection from being used again. A Service chooses a server for each connection.
var closing = http.Header{"Connection": {"close"}}

// StartTime returns when the server's process started, to the nanosecond. It is empty if a proxy denies access.
func (s *Server) StartTime(ctx context.Context) (string, error) {
	r := request{path: "/api/v1/status/runtimeinfo", header: closing}
	info, err := getData[struct{ StartTime string }](ctx, s.client, r)
	return info.StartTime, s.failUnlessDenied(err)
}

// readConfigText returns the configuration that the server shows now.
func (s *Server) readConfigText(ctx context.Context) (string, error) {
	shown, err := getData[struct{ YAML string }](ctx, s.client, request{path: configPath, header: closing})
	return shown.YAML, s.failUnlessDenied(err)
}

// checkSingle returns ErrSeveralServers, wrapped, if different servers respond at the URL. They are told apart by their
// start times or, if a proxy hides those, by their configurations.
func (s *Server) checkSingle(ctx context.Context) error {
	identify := s.StartTime
	if started, _ := identify(ctx); started == "" { // after an error, the configuration will do too
		identify = s.readConfigText
	}
	for range 2 { // a restart or a reload explains different responses in one round, but not in the next
		if isSame, err := isAlwaysSame(ctx, identify); isSame || err != nil {
			return err
		}
	}
	return s.failAs("led to several servers", fmt.Errorf("%s %w, whose samples would be mixed. Give %s the address of "+
		"each server instead of a load balancer's. On Kubernetes, use the names of the pods, such as "+
		"http://prometheus-k8s-0.prometheus-operated:9090", s.name, ErrSeveralServers, s.URLFlag))
}

// isAlwaysSame reports whether concurrent calls of identify agree. A load balancer that chooses between two servers at
// random passes once in 32,768 times.
func isAlwaysSame(ctx context.Context, identify func(context.Context) (string, error)) (bool, error) {
	const calls = 16
	identities, errs := make([]string, calls), make([]error, calls)
	var asking sync.WaitGroup
	for i := range calls {
		asking.Go(func() { identities[i], errs[i] = identify(ctx) })
	}
	asking.Wait()
	identities = slices.DeleteFunc(identities, func(id string) bool { return id == "" }) // a proxy has denied the call
	return len(slices.Compact(identities)) <= 1, cmp.Or(errs...)
}
