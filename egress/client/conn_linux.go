package client

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// prepareSocket makes the kernel give up connecting to an unresponsive address after about stallMax. If segmentMax is
// positive, it limits the size of TCP segments in both directions.
func prepareSocket(c syscall.RawConn, segmentMax int) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_SYNCNT, 2) // otherwise the dialer's timeout applies
		if segmentMax > 0 {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, segmentMax) // otherwise the error names the MTU again
		}
	})
}

// readAcknowledged asks the kernel how many bytes the peer has acknowledged, and whether more are waiting.
func readAcknowledged(c net.Conn) (bytes uint64, isSending, ok bool) {
	info := readInfo(c)
	// The SYN counts as one byte, so zero comes from a kernel or sandbox that does not count.
	return info.Bytes_acked, info.Unacked > 0 || info.Notsent_bytes > 0, info.Bytes_acked > 0
}

// readRetransmitted asks the kernel how many segments it has sent again.
func readRetransmitted(c net.Conn) uint32 { return readInfo(c).Total_retrans }

// readInfo returns the kernel's counters for a connection. They are zero if it is closed, or is not a TCP connection.
func readInfo(c net.Conn) (info unix.TCPInfo) {
	tcp, isTCP := c.(*net.TCPConn)
	if !isTCP {
		return info
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return info
	}
	_ = raw.Control(func(fd uintptr) {
		if read, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = *read
		}
	})
	return info
}
