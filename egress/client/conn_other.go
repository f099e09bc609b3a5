//go:build !linux

package client

import "net"

// readAcknowledged reports that the kernel does not say what the peer has acknowledged.
func readAcknowledged(net.Conn) (bytes uint64, isSending, ok bool) { return 0, false, false }
