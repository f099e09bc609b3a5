package transport_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// self is the node whose port the tests open.
var self = transport.Peer{Name: "n1", UUID: "u1", Cluster: "c1"}

// listen opens and serves the port of self.
func listen(t *testing.T, edit func(*transport.Options)) *transport.Port {
	t.Helper()
	opts := transport.Options{
		DialOptions: transport.DialOptions{Self: func() transport.Peer { return self }, Dir: t.TempDir()},
		BindAddress: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler), Handler: http.NotFoundHandler(),
	}
	if edit != nil {
		edit(&opts)
	}
	port, err := transport.Listen(t.Context(), opts)
	expect.NoError(t, err)
	t.Cleanup(port.Close)
	port.Serve()
	return port
}

// newTestDialer dials as another node of the cluster, with a data directory of its own.
func newTestDialer(t *testing.T, edit func(*transport.DialOptions)) *transport.Dialer {
	t.Helper()
	own := transport.Peer{Name: "n2", UUID: "u2", Cluster: "c1"}
	opts := transport.DialOptions{Self: func() transport.Peer { return own }, Dir: t.TempDir()}
	if edit != nil {
		edit(&opts)
	}
	d, err := transport.NewDialer(opts)
	expect.NoError(t, err)
	return d
}

func insecure(o *transport.DialOptions) { o.Insecure = true }

// hello is a greeting that every node accepts.
var hello = transport.Greeting{Stream: transport.StreamHTTP}

// everyGreeting returns all greetings that the test's node accepts from another node.
func everyGreeting() []transport.Greeting {
	return []transport.Greeting{
		{Stream: transport.StreamHTTP},
		{Stream: transport.StreamHTTP, Target: self.UUID},
		{Stream: transport.StreamHTTP, Target: self.UUID, Cluster: self.Cluster},
		{Stream: transport.StreamRaft, Target: self.UUID, Cluster: self.Cluster},
	}
}

// greet opens a connection, sends a greeting and closes the connection.
func greet(t *testing.T, d *transport.Dialer, address string, g transport.Greeting) error {
	t.Helper()
	conn, err := d.Dial(t.Context(), transport.Peer{UUID: g.Target, Cluster: g.Cluster, Address: address}, g.Stream)
	if err == nil {
		conn.Close()
	}
	return err
}

// wireMessage has the fields of the handshake that the tests send or read when they play a stranger.
type wireMessage struct {
	Stream  string       `json:"stream,omitempty"`
	Nonce   string       `json:"nonce,omitempty"`
	Dir     string       `json:"data_directory,omitempty"`
	MAC     []byte       `json:"mac,omitempty"`
	Refusal string       `json:"refusal,omitempty"`
	Proof   *wireMessage `json:"proof,omitempty"`
}

// send writes a frame. It ignores errors, because the other side may have hung up on the stranger.
func send(conn net.Conn, message wireMessage) {
	fmt.Fprintf(conn, `{"highlander":1,"message":%s}`, expect.Value(json.Marshal(message)))
}

// receive reads a frame. The message is empty if the other side has hung up.
func receive(conn net.Conn) wireMessage {
	var frame struct{ Message wireMessage }
	_ = json.NewDecoder(conn).Decode(&frame)
	return frame.Message
}

// greetStranger dials a port at which serve answers, and waits for serve to return.
func greetStranger(t *testing.T, d *transport.Dialer, serve func(net.Conn)) error {
	var served sync.WaitGroup
	defer served.Wait()
	listener := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	served.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			serve(conn)
		}
	})
	return greet(t, d, listener.Addr().String(), hello)
}

func TestBindAndAdvertiseAddresses(t *testing.T) {
	for _, test := range []struct {
		bind, advertise string
		insecure        bool
		want            string // in the error, or the address that results
		fails           bool
	}{
		{"127.0.0.1:0", "", false, "127.0.0.1:", false},
		{"127.0.0.1:0", "n1.example:7000", false, "n1.example:7000", false},
		{"127.0.0.1:0", "n1.example", false, "host:port", true},
		{"localhost:0", "", false, "127.0.0.1:", false},
		{"0.0.0.0:0", "n1.example:7000", false, "cluster.insecure", true},
		{":0", "n1.example:7000", false, "cluster.insecure", true},
		{":0", "", true, "unspecified", true},
		{"0.0.0.0:0", "0.0.0.0:7000", true, "unspecified", true},
		{":0", "[::]:7000", true, "unspecified", true},
		{":0", "n1.example:7000", true, "n1.example:7000", false},
		{"nonsense", "", false, "host:port", true},
	} {
		port, err := transport.Listen(t.Context(), transport.Options{
			DialOptions: transport.DialOptions{Self: func() transport.Peer { return self }, Dir: t.TempDir(), Insecure: test.insecure},
			BindAddress: test.bind, AdvertiseAddress: test.advertise, Logger: slog.New(slog.DiscardHandler),
		})
		if test.fails {
			expect.Error(t, err, nil, test.want)
			continue
		}
		expect.NoError(t, err)
		if !strings.HasPrefix(port.Address(), test.want) {
			t.Errorf("%s, %s: address %s, want %s", test.bind, test.advertise, port.Address(), test.want)
		}
		port.Close()
	}
}

// The port answers strangers or closes their connections, whatever they send. It goes on serving nodes.
func TestStrangersAtThePort(t *testing.T) {
	port := listen(t, func(o *transport.Options) { o.Insecure = true })
	tooLong := `{"message":"` + strings.Repeat("x", transport.FrameBytesMax)
	for _, text := range []string{"", "GET / HTTP/1.1\r\n\r\n", `{"highlander":1,"message":]`, tooLong, `{"highlander":7}`} {
		conn, err := net.Dial("tcp", port.BoundAddress())
		expect.NoError(t, err)
		_, err = io.WriteString(conn, text)
		expect.NoError(t, err)
		_ = conn.(*net.TCPConn).CloseWrite()
		answer, _ := io.ReadAll(conn)
		if strings.HasSuffix(text, ":7}") != strings.Contains(string(answer), "unknown handshake version 7, want 1") {
			t.Errorf("%q was answered %q", text, answer)
		}
		conn.Close()
	}
	expect.NoError(t, greet(t, newTestDialer(t, insecure), port.BoundAddress(), hello))
}

// TRA-1: a node is tried at all possible addresses. If it refuses the connection itself, the error says why, and answers from other
// addresses do not matter. Later the dialer uses only the address where it found the node.
func TestNodeIsFoundByTheJoinList(t *testing.T) {
	refused := make(chan transport.Greeting, 1)
	other := listen(t, func(o *transport.Options) {
		o.Self = func() transport.Peer { return transport.Peer{Name: "n3", UUID: "u3", Cluster: "c1"} }
	})
	port := listen(t, func(o *transport.Options) { o.Refused = func(g transport.Greeting, _ error) { refused <- g } })
	var dialled atomic.Int32
	d := newTestDialer(t, func(o *transport.DialOptions) {
		o.Join = []string{other.BoundAddress(), port.BoundAddress()}
		o.DialNet = func(ctx context.Context, address string) (net.Conn, error) {
			dialled.Add(1)
			if strings.Contains(address, ".test:") {
				return nil, errors.New("no route")
			}
			return transport.DialTCP(ctx, address)
		}
	})
	target := transport.Peer{UUID: self.UUID, Cluster: "c9", Address: "moved.test:1"}
	_, err := d.Dial(t.Context(), target, transport.StreamRaft)
	var refusal *transport.RefusedError
	if !errors.As(err, &refusal) || refusal.UUID != self.UUID || !strings.Contains(refusal.Reason, `belongs to cluster "c1", not to "c9"`) {
		t.Errorf("error %v, want the refusal of %s", err, self.UUID)
	}
	if g := <-refused; g.Target != self.UUID || g.Cluster != "c9" || g.From.UUID != "u2" {
		t.Errorf("the port tells of %+v", g)
	}
	target.Cluster = self.Cluster
	dialled.Store(0)
	conn, err := d.Dial(t.Context(), target, transport.StreamHTTP)
	expect.NoError(t, err)
	conn.Close()
	if n := dialled.Load(); n != 1 {
		t.Errorf("dialled %d times, want 1", n)
	}
}

// A lost node may have had the address that this node has now. Then there is no address to dial.
func TestDialWithoutAnAddress(t *testing.T) {
	port := listen(t, nil)
	_, err := port.Dial(t.Context(), transport.Peer{UUID: "lost", Address: port.Address()}, transport.StreamRaft)
	expect.Error(t, err, nil, "no address is known for node lost")
}

// TRA-4: a closed stream layer has closed all its connections, and opens and accepts no new ones. The next layer works.
func TestClosedStreamLayerHasNoConnections(t *testing.T) {
	port := listen(t, nil)
	target := transport.Peer{UUID: self.UUID, Cluster: self.Cluster, Address: port.BoundAddress()}
	for range 2 {
		layer := port.NewStreamLayer(self.UUID, self.Cluster)
		out, err := newTestDialer(t, nil).Dial(t.Context(), target, transport.StreamRaft)
		expect.NoError(t, err)
		in, err := layer.Accept()
		expect.NoError(t, err)
		expect.NoError(t, layer.Close())
		if _, err := in.Write([]byte("x")); err == nil {
			t.Error("wrote after the end")
		}
		if _, err := out.Read(make([]byte, 1)); err == nil {
			t.Error("read after the end")
		}
		if _, err := layer.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept: %v", err)
		}
		if _, err := layer.Dial(target.RaftAddress(), time.Second); err == nil {
			t.Error("dialled after the end")
		}
		out.Close()
	}
}

// Connections that send nothing keep no node out. If there are too many, the oldest of them are closed.
func TestPendingConnectionsAreBounded(t *testing.T) {
	port := listen(t, nil)
	var silent []net.Conn
	for range transport.PendingMax + 2 {
		conn, err := net.Dial("tcp", port.BoundAddress())
		expect.NoError(t, err)
		defer conn.Close()
		silent = append(silent, conn)
	}
	expect.NoError(t, greet(t, newTestDialer(t, nil), port.BoundAddress(), hello))
	for i, conn := range silent[:4] {
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Millisecond)) // a closed connection answers at once
		if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) != (i == 3) {
			t.Errorf("connection %d: %v", i, err)
		}
	}
}

func TestCheckGreeting(t *testing.T) {
	empty := transport.Peer{Name: "n2", UUID: "u2"}
	for _, test := range []struct {
		self transport.Peer
		g    transport.Greeting
		want string
	}{
		{self, transport.Greeting{Stream: transport.StreamRaft, Target: "u1", Cluster: "c1"}, ""},
		{self, transport.Greeting{Stream: transport.StreamRaft, Target: "u9", Cluster: "c1"}, "this is node n1 (uuid u1), not uuid u9"},
		{self, transport.Greeting{Stream: transport.StreamRaft, Target: "", Cluster: "c1"}, "not uuid"},
		{self, transport.Greeting{Stream: transport.StreamRaft, Target: "u1", Cluster: ""}, `belongs to cluster "c1", not to ""`},
		{self, transport.Greeting{Stream: transport.StreamRaft, Target: "u1", Cluster: "c2"}, `belongs to cluster "c1", not to "c2"`},
		{self, transport.Greeting{Stream: transport.StreamHTTP, Target: "u1", Cluster: "c2"}, `belongs to cluster "c1", not to "c2"`},
		{self, transport.Greeting{Stream: transport.StreamHTTP, Target: "u1", Cluster: "c1"}, ""},
		{self, transport.Greeting{Stream: transport.StreamHTTP}, ""},
		{self, transport.Greeting{Stream: transport.StreamHTTP, Target: "u1"}, ""},
		{self, transport.Greeting{Stream: transport.StreamHTTP, Target: "u9"}, "not uuid u9"},
		{self, transport.Greeting{Stream: "gossip", Target: "u1", Cluster: "c1"}, `unknown stream "gossip"`},
		{empty, transport.Greeting{Stream: transport.StreamRaft, Target: "u2"}, "belongs to no cluster yet"},
		{empty, transport.Greeting{Stream: transport.StreamRaft, Target: "u2", Cluster: "c1"}, "belongs to no cluster yet"},
		{empty, transport.Greeting{Stream: transport.StreamHTTP, Target: "u2"}, ""},
	} {
		got := transport.CheckGreeting(test.g, test.self)
		if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
			t.Errorf("%+v at %s: %q, want %q", test.g, test.self.Name, got, test.want)
		}
	}
}

// FuzzParseRaftAddress parses arbitrary addresses of a Raft configuration. From each valid target it makes an address again.
func FuzzParseRaftAddress(f *testing.F) {
	for _, s := range []string{"", "h:1", "u.c@h:1", "u.c@[::1]:6746", ".c@h:1", "u@h:1", "u.c", "u.c@a@b"} {
		f.Add(s, "u")
	}
	f.Add("h:1", "u.c@h")
	f.Fuzz(func(t *testing.T, s, uuid string) {
		if got, err := transport.ParseRaftAddress(raft.ServerAddress(s)); err == nil && (got.UUID == "" || string(got.RaftAddress()) != s) {
			t.Fatalf("%q is %+v, which is %q", s, got, got.RaftAddress())
		}
		whole := transport.Peer{UUID: uuid, Cluster: "c", Address: s}
		if whole.Check() != nil {
			return
		}
		if got, err := transport.ParseRaftAddress(whole.RaftAddress()); err != nil || got != whole {
			t.Fatalf("%+v is %+v, %v", whole, got, err)
		}
	})
}
