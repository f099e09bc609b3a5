package client

import (
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

// RoundTrip sends a request on a free line, which is a transport with one connection. If there is none, or its
// connection is due to be replaced, it uses another line, which may have to connect first.
func (p *pool) RoundTrip(req *http.Request) (*http.Response, error) {
	old, isOld := p.takeFree()
	if old != nil && !isOld {
		return p.send(old, req, func() {})
	}
	next, err := p.takeSuccessor()
	if err != nil {
		p.putFree(old)
		_ = req.Body.Close()
		return nil, err
	}
	return p.sendOnSuccessor(next, old, req)
}

// sendOnSuccessor sends a request on next, a transport that may have to connect first. old is the working transport
// that next replaces, or nil; its connection is closed once next has received a response. If next fails or takes too
// long to connect, the request is sent on a working connection instead, so that a failing nameserver or a full listen
// queue does not stop delivery. A request that next has begun to send is not sent again here.
func (p *pool) sendOnSuccessor(next, old *line, req *http.Request) (*http.Response, error) {
	connecting, stopConnecting := context.WithCancel(context.Background())
	defer stopConnecting()
	ctx, giveUp := context.WithCancel(req.Context())
	found := make(chan *line, 1)
	go func() { found <- p.awaitWorking(connecting, old, giveUp) }()
	resp, err := p.send(next, req.WithContext(ctx), stopConnecting)
	hasBegun := connecting.Err() != nil
	stopConnecting()
	working := <-found
	if err == nil && old != nil {
		closeIdle(old.transport)
		p.putSpare(old)
		return resp, nil
	}
	if err == nil || req.Context().Err() != nil {
		p.putFree(working)
		return resp, err
	}
	if working == nil {
		working, _ = p.takeFree()
	}
	if working == nil {
		return nil, err
	}
	p.recordFailedSuccessor()
	if hasBegun { // the destination may have the request, so the caller decides about a repeat
		p.putFree(working)
		return nil, err
	}
	again := req.Clone(req.Context())
	again.Body, _ = req.GetBody() // it is in memory
	return p.send(working, again, func() {})
}

// awaitWorking runs while a request waits for a new connection; the context connecting is done when that wait ends. If
// the wait takes too long and a working connection is available (old, or one that has become idle), it calls giveUp to
// cancel the wait. It returns the transport with that working connection, or nil.
func (p *pool) awaitWorking(connecting context.Context, old *line, giveUp func()) *line {
	for working := old; ; {
		select {
		case <-connecting.Done():
			return working
		case <-time.After(p.patience()):
		}
		if working == nil {
			working, _ = p.takeFree()
		}
		if working != nil {
			giveUp()
			return working
		}
	}
}

// send sends a request on a line (a transport with one connection), and calls connected before it writes anything. The
// line is free again when the body of the response is closed. It notes which connection the line has used, so that the
// pool can tell its age.
func (p *pool) send(l *line, req *http.Request, connected func()) (*http.Response, error) {
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		connected()
		address, isOwn := info.Conn.LocalAddr().(connAddress)
		if !isOwn {
			return
		}
		l.conn = address.conn
		if !info.Reused {
			p.recordConnected(time.Since(l.conn.began))
		}
	}}
	resp, err := l.transport.RoundTrip(req.WithContext(httptrace.WithClientTrace(req.Context(), trace)))
	if err != nil {
		p.putSpare(l)
		return nil, err
	}
	resp.Body = lineBody{resp.Body, sync.OnceFunc(func() { p.putFree(l) })}
	return resp, nil
}

// lineBody is a response body that frees its line when it is closed.
type lineBody struct {
	io.ReadCloser
	free func()
}

// Close closes the response body, and returns its connection to the pool for the next request.
func (b lineBody) Close() error {
	defer b.free()
	return b.ReadCloser.Close()
}
