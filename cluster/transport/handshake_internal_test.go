package transport

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// FuzzReadFrame reads frames that a stranger may send. An accepted frame stays the same when it is written and read again. Only a greeting
// for this node is accepted.
func FuzzReadFrame(f *testing.F) {
	self := Peer{Name: "n1", UUID: "u1", Cluster: "c1"}
	from := Peer{Name: "n2", UUID: "u2", Cluster: "c1", Address: "h:1"}
	for _, message := range []any{
		Greeting{Stream: StreamRaft, Target: self.UUID, Cluster: self.Cluster, From: from},
		Greeting{Stream: StreamHTTP},
		Greeting{Stream: StreamHTTP, Target: self.UUID, Cluster: "another"},
		answer{UUID: "u1"},
		answer{Refusal: "this is another node", UUID: "u3"},
		proof{Stream: streamProof, Nonce: "n", Dir: "/d"},
	} {
		var text bytes.Buffer
		expect.NoError(f, writeFrame(&text, message))
		f.Add(text.Bytes())
	}
	f.Add([]byte(`{"highlander":2,"message":{}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, message := range []any{&Greeting{}, &answer{}, &proof{}} {
			if readFrame(bytes.NewReader(data), message) != nil {
				continue
			}
			var first, second bytes.Buffer
			again := reflect.New(reflect.TypeOf(message).Elem()).Interface()
			expect.NoError(t, writeFrame(&first, message))
			expect.NoError(t, readFrame(bytes.NewReader(first.Bytes()), again))
			expect.NoError(t, writeFrame(&second, again))
			if !bytes.Equal(first.Bytes(), second.Bytes()) {
				t.Fatalf("%s, and again %s", &first, &second)
			}
			// TRA-1: only an HTTP request may leave open which node or cluster it is for.
			if g, ok := message.(*Greeting); ok && CheckGreeting(*g, self) == "" {
				open := g.Stream == StreamHTTP
				if g.Target != self.UUID && (g.Target != "" || !open) || g.Cluster != self.Cluster && (g.Cluster != "" || !open) {
					t.Fatalf("accepted: %+v", g)
				}
			}
		}
	})
}
