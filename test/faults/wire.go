package faults

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// Link describes the faults of the connection from one space to another, in this direction only.
type Link struct {
	Cut    bool
	Loss   float64 // share of packets that get lost, 0 to 1
	Delay  time.Duration
	Jitter time.Duration // longest random addition to Delay; packets stay in order
	// BytesPerSecond is the speed of the link; zero: no limit. Its buffer holds the packets of Buffer.
	BytesPerSecond int
	Buffer         time.Duration // zero: bufferTime
	PacketMax      int           // larger packets vanish without an ICMP message; zero: no limit
}

// bufferTime is how long a packet may wait for a link with a speed. Further packets are dropped.
const bufferTime = 300 * time.Millisecond

// queuePackets is the number of packets that can be on their way over a link. Further packets are dropped, as in any network.
const queuePackets = 4096

// Wire connects all spaces: it reads the packets that a space sends, and delivers, delays or drops them.
type Wire struct {
	t      testing.TB
	spaces []*Space
	links  [][]*linkQueue // by index of the sending space, then of the receiving one
	stop   chan struct{}
	all    sync.WaitGroup

	mu   sync.Mutex
	rand *rand.Rand
}

// linkQueue holds the packets that are on their way from one space to another.
type linkQueue struct {
	link  atomic.Pointer[Link]
	queue chan packet
	free  time.Time // when the link has sent the packets so far; only the reader of the sending space uses it
}

type packet struct {
	due  time.Time
	data []byte
}

// NewWire makes a space for each name and connects all of them without faults. The first space has the address 10.77.0.1.
func NewWire(t testing.TB, seed uint64, names ...string) *Wire {
	t.Helper()
	if err := CheckSpaces(); err != nil {
		expect.Missing(t, "no network namespaces here (root and iproute2 are needed): %v", err)
	}
	w := &Wire{t: t, stop: make(chan struct{}), rand: rand.New(rand.NewPCG(seed, 0x77))}
	t.Cleanup(w.close)
	for i, name := range names {
		s, err := newSpace(name, netip.AddrFrom4([4]byte{10, 77, 0, byte(i + 1)}), i)
		expect.NoError(t, err)
		w.spaces = append(w.spaces, s)
	}
	for range names {
		row := make([]*linkQueue, len(names))
		for i := range row {
			row[i] = &linkQueue{queue: make(chan packet, queuePackets)}
			row[i].link.Store(&Link{})
		}
		w.links = append(w.links, row)
	}
	for i, s := range w.spaces {
		w.all.Go(func() { w.readPackets(s) })
		for j, to := range w.spaces {
			if i != j {
				w.all.Go(func() { w.deliverPackets(w.links[i][j], to) })
			}
		}
	}
	return w
}

func (w *Wire) close() {
	close(w.stop)
	for _, s := range w.spaces {
		s.close()
	}
	w.all.Wait()
}

// Space returns the space with this name.
func (w *Wire) Space(name string) *Space {
	for _, s := range w.spaces {
		if s.Name == name {
			return s
		}
	}
	panic("BUG: no space " + name)
}

// readPackets reads the packets that a space sends, and queues each for the space that it is for.
func (w *Wire) readPackets(s *Space) {
	buffer := make([]byte, mtu+64)
	for {
		n, err := s.tun.Read(buffer)
		if err != nil {
			return // the space was closed
		}
		to, ok := w.receiverOf(buffer[:n])
		if !ok || to == s {
			continue
		}
		w.queuePacket(w.links[s.index][to.index], buffer[:n])
	}
}

// receiverOf returns the space that has the destination address of an IPv4 packet. It returns false for all other packets.
func (w *Wire) receiverOf(data []byte) (*Space, bool) {
	if len(data) < 20 || data[0]>>4 != 4 {
		return nil, false
	}
	addr := netip.AddrFrom4([4]byte(data[16:20]))
	i := slices.IndexFunc(w.spaces, func(s *Space) bool { return s.Addr == addr })
	if i < 0 {
		return nil, false
	}
	return w.spaces[i], true
}

// queuePacket queues a packet, or drops it if the link loses packets.
func (w *Wire) queuePacket(l *linkQueue, data []byte) {
	link := l.link.Load()
	if link.Cut || link.Loss > 0 && w.randomFloat() < link.Loss {
		return
	}
	if link.PacketMax > 0 && len(data) > link.PacketMax {
		return
	}
	due := time.Now()
	if link.BytesPerSecond > 0 {
		wait := max(l.free.Sub(due), 0)
		if wait > cmp.Or(link.Buffer, bufferTime) {
			return
		}
		due = due.Add(wait + time.Duration(len(data))*time.Second/time.Duration(link.BytesPerSecond))
		l.free = due
	}
	due = due.Add(link.Delay)
	if link.Jitter > 0 {
		due = due.Add(time.Duration(w.randomFloat() * float64(link.Jitter)))
	}
	select {
	case l.queue <- packet{due, slices.Clone(data)}:
	default: // the queue is full: the packet is dropped
	}
}

func (w *Wire) randomFloat() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.Float64()
}

// deliverPackets delivers the packets of a queue in order, each when it is due. While the link is cut it drops them.
func (w *Wire) deliverPackets(l *linkQueue, to *Space) {
	for {
		var p packet
		select {
		case p = <-l.queue:
		case <-w.stop:
			return
		}
		if d := time.Until(p.due); d > 0 {
			select {
			case <-time.After(d):
			case <-w.stop:
				return
			}
		}
		if l.link.Load().Cut {
			continue
		}
		_, _ = to.tun.Write(p.data)
	}
}

// SetOneWay sets the faults of the link from one space to another; the way back keeps its own.
func (w *Wire) SetOneWay(from, to string, link Link) {
	w.links[w.Space(from).index][w.Space(to).index].link.Store(&link)
}

// SetBetween sets the faults of all links between the spaces of the first list and those of the second, in both directions.
func (w *Wire) SetBetween(some, others []string, link Link) {
	for _, a := range some {
		for _, b := range others {
			if a != b {
				w.SetOneWay(a, b, link)
				w.SetOneWay(b, a, link)
			}
		}
	}
}

// Split cuts every link between the named spaces and all others. The links among the named spaces do not change.
func (w *Wire) Split(side ...string) {
	w.SetBetween(side, w.otherNames(side), Link{Cut: true})
}

// otherNames returns the names of all spaces that are not in the list.
func (w *Wire) otherNames(side []string) (rest []string) {
	for _, s := range w.spaces {
		if !slices.Contains(side, s.Name) {
			rest = append(rest, s.Name)
		}
	}
	return rest
}

// Heal ends the faults of all links.
func (w *Wire) Heal() { w.SetBetween(w.otherNames(nil), w.otherNames(nil), Link{}) }
