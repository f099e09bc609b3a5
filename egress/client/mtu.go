package client

import (
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// smallSegment is a size of TCP segments that passes every link which carries IPv6.
	smallSegment = 1200
	// smallSegmentsFor is for how long new connections use it. They cost a little more on a link that has no such fault.
	smallSegmentsFor = time.Hour
	// firstBytes is how much a connection may have carried in small packets, such as those of a handshake.
	firstBytes = 8 << 10

	mtuHint = "the link may lose large packets, because its MTU is too small; the next connections send smaller ones"
)

// segments chooses the size of the TCP segments of new connections. Where a tunnel drops large packets and nobody reports
// that by ICMP, a connection opens, and then stalls at its first large packet.
type segments struct {
	smallUntil atomic.Int64 // Unix nanoseconds
}

// recordStall says whether the MTU may be the cause of a connection's stall. If so, the next ones get small segments.
func (s *segments) recordStall(e exchange) bool {
	isAtFirstBytes := e.conn != nil && e.moved > 0 && e.moved < firstBytes
	if s == nil || !isAtFirstBytes || e.awaitsResponse {
		return false
	}
	s.smallUntil.Store(time.Now().Add(smallSegmentsFor).UnixNano())
	return true
}

// prepare sets the options of a socket before it connects.
func (s *segments) prepare(_, _ string, c syscall.RawConn) error {
	size := 0
	if time.Now().UnixNano() < s.smallUntil.Load() {
		size = smallSegment
	}
	return prepareSocket(c, size)
}
