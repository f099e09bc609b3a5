package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/test/expect"
)

// mtu is large, so that the wire has fewer packets to carry.
const mtu = 9000

// Space is a network namespace with one interface, the link to all other spaces.
type Space struct {
	Name string
	Addr netip.Addr

	index int
	net   *os.File // keeps the namespace alive while no process is in it
	tun   *os.File // gives the packets that the namespace sends, and takes those for it
}

// newSpace makes a network namespace with an address. The namespace has no name in the system: only the Space gives access to it.
func newSpace(name string, addr netip.Addr, index int) (*Space, error) {
	s := &Space{Name: name, Addr: addr, index: index}
	err := runOnOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("make a network namespace: %w", err)
		}
		if s.net, err = os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid())); err != nil {
			return err
		}
		if s.tun, err = openTUN("wire0"); err != nil {
			return fmt.Errorf("make a TUN interface: %w", err)
		}
		return errors.Join(
			runProgram("ip", "link", "set", "lo", "up"),
			runProgram("ip", "addr", "add", addr.String()+"/24", "dev", "wire0"),
			runProgram("ip", "link", "set", "wire0", "mtu", fmt.Sprint(mtu), "up"),
		)
	})
	if err != nil {
		s.close()
		return nil, fmt.Errorf("namespace of %s: %w", name, err)
	}
	return s, nil
}

// CheckSpaces returns an error if this process may not make spaces.
func CheckSpaces() error {
	s, err := newSpace("a trial", netip.AddrFrom4([4]byte{10, 77, 0, 1}), 0)
	if err == nil {
		s.close()
	}
	return err
}

// Run runs a program in the namespace.
func (s *Space) Run(program string, args ...string) error {
	return s.runInside(func() error { return runProgram(program, args...) })
}

func (s *Space) close() {
	for _, f := range []*os.File{s.tun, s.net} {
		if f != nil {
			_ = f.Close()
		}
	}
}

// openTUN makes a TUN interface in the network namespace of the calling thread. What the namespace sends can be read from the file.
func openTUN(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	request := expect.Value(unix.NewIfreq(name))
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// runOnOwnThread runs f on a thread of its own, as f may change the thread's network namespace. Afterwards the thread returns to the old
// namespace, or ends if it cannot.
func runOnOwnThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		home, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer home.Close()
		err = f()
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// runInside runs f in the namespace. A socket that f opens belongs to the namespace for ever.
func (s *Space) runInside(f func() error) error {
	return runOnOwnThread(func() error {
		if err := unix.Setns(int(s.net.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter the namespace of %s: %w", s.Name, err)
		}
		return f()
	})
}

// Dial dials from the namespace.
func (s *Space) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = s.runInside(func() (err error) {
		conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// Listen listens in the namespace.
func (s *Space) Listen(network, address string) (listener net.Listener, err error) {
	err = s.runInside(func() (err error) {
		listener, err = net.Listen(network, address)
		return err
	})
	return listener, err
}

// Client makes requests from the namespace.
func (s *Space) Client() *http.Client {
	return &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: s.Dial, DisableKeepAlives: true}}
}

// Prefix returns the command that starts a program in the namespace. The program keeps the process ID of this command.
func (s *Space) Prefix() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), s.net.Fd())}
}

// AddressOf returns the address of a port in the namespace.
func (s *Space) AddressOf(port int) string { return netip.AddrPortFrom(s.Addr, uint16(port)).String() }
