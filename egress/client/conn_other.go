//go:build !linux

package client

import (
	"net"
	"syscall"
)

// prepareSocket leaves an address that does not respond to the dialer's timeout.
func prepareSocket(syscall.RawConn, int) error { return nil }

// readAcknowledged reports that the kernel does not say what the peer has acknowledged.
func readAcknowledged(net.Conn) (bytes uint64, isSending, ok bool) { return 0, false, false }

// readRetransmitted cannot ask the kernel.
func readRetransmitted(net.Conn) uint32 { return 0 }
