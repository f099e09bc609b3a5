package client_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRevokedTokenIsReplaced(t *testing.T) {
	var issued, valid atomic.Int32
	tokens := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": "token-%d", "token_type": "Bearer", "expires_in": 86400}`, issued.Add(1))
	})
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != fmt.Sprint("Bearer token-", valid.Load()) {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	login := &config.OAuth2{ClientID: "a", ClientSecret: "b", TokenURL: tokens}
	c := open(t, client.Options{URL: url, Login: withHTTP(config.HTTPClientConfig{OAuth2: login})})
	for i, step := range []struct {
		valid int32
		want  client.Outcome
	}{{1, client.Delivered}, {2, client.NotAllowed}, {2, client.Delivered}, {0, client.NotAllowed}, {0, client.NotAllowed}} {
		valid.Store(step.valid)
		expect.Equal(t, fmt.Sprint("outcome ", i), c.Send(t.Context(), request()).Outcome, step.want)
	}
	expect.Equal(t, "tokens, although the second one is refused too", issued.Load(), 2)
}

// answerWithLoopback answers one DNS query on a stream: with 127.0.0.1, or without a record.
func answerWithLoopback(c net.Conn) {
	defer c.Close()
	var size uint16
	if binary.Read(c, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	if _, err := io.ReadFull(c, query); err != nil {
		return
	}
	const headerBytes = 12
	question := query[headerBytes:][:strings.IndexByte(string(query[headerBytes:]), 0)+5]
	answer := append([]byte{query[0], query[1], 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question...)
	if isA := question[len(question)-3] == 1; isA {
		answer = append(answer, 0xc0, headerBytes, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
		answer[7] = 1
	}
	_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}

func TestSlowLookUpMayTakeTheTimeout(t *testing.T) {
	url := strings.Replace(serve(t, func(http.ResponseWriter, *http.Request) {}), "127.0.0.1", "storage.example.", 1)
	usual, answersAt := net.DefaultResolver, time.Now().Add(10*time.Second)
	t.Cleanup(func() { net.DefaultResolver = usual })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		time.Sleep(time.Until(answersAt))
		own, server := net.Pipe()
		go answerWithLoopback(server)
		return withoutDeadline{own}, nil
	}}
	a := open(t, client.Options{URL: url, Timeout: 2 * time.Minute}).Send(t.Context(), request())
	if a.Outcome != client.Delivered {
		t.Errorf("%s: %s", a.Outcome, a)
	}
}

// withoutDeadline makes the test independent of the timeout in resolv.conf.
type withoutDeadline struct{ net.Conn }

func (withoutDeadline) SetDeadline(time.Time) error { return nil }
