package auth

import (
	"context"
	"net/http"
	"sync"

	"github.com/prometheus/sigv4"
)

// signer signs requests for AWS, as Prometheus does. The AWS library looks for credentials when it is opened, perhaps
// over the network. The first request opens the library, and each further request tries again until that succeeds. So a
// node can start while the credentials server is unavailable.
type signer struct {
	config  *sigv4.SigV4Config
	next    http.RoundTripper
	opening sharedFetch[http.RoundTripper]

	mu   sync.Mutex
	open http.RoundTripper // signs and sends requests; nil until the AWS library is open
}

func (s *signer) RoundTrip(req *http.Request) (*http.Response, error) {
	rt, err := s.openSigner(req)
	if err != nil {
		return nil, err
	}
	resp, err := rt.RoundTrip(req)
	if err == nil && (resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open = nil // the credentials may have been replaced, so the next request looks for them again
	}
	return resp, err
}

func (s *signer) openSigner(req *http.Request) (http.RoundTripper, error) {
	s.mu.Lock()
	open := s.open
	s.mu.Unlock()
	if open != nil {
		return open, nil
	}
	return s.opening.do(req, func(ctx context.Context) (http.RoundTripper, error) {
		rt, err := sigv4.NewSigV4RoundTripper(s.config, s.next, sigv4.WithContext(ctx))
		if err != nil {
			return nil, err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open = rt
		return rt, nil
	})
}
