//go:build !linux

package client

import (
	"net"
	"syscall"
)

// prepareSocket does nothing on this platform, so the dialer's timeout applies to an unresponsive address.
func prepareSocket(syscall.RawConn, int) error { return nil }

// readAcknowledged returns ok == false: the kernel's counters are not read on this platform.
func readAcknowledged(net.Conn) (bytes uint64, isSending, ok bool) { return 0, false, false }

// readRetransmitted returns 0: the kernel's counters are not read on this platform.
func readRetransmitted(net.Conn) uint32 { return 0 }
