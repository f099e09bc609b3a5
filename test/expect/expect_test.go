package expect_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// recorder keeps the message with which a check has failed.
type recorder struct{ failure string }

func (*recorder) Helper() {}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

// Each check can fail, and says why. Otherwise the tests that use it would prove nothing.
func TestChecksFail(t *testing.T) {
	for want, check := range map[string]func(expect.T){
		"EOF":                    func(r expect.T) { expect.NoError(r, nil, io.EOF) },
		"error <nil>":            func(r expect.T) { expect.Error(r, nil, nil, "") },
		"of kind unexpected EOF": func(r expect.T) { expect.Error(r, io.EOF, io.ErrUnexpectedEOF, "") },
		`with "disk"`:            func(r expect.T) { expect.Error(r, io.EOF, io.EOF, "disk") },
		"epoch: 1, want 2":       func(r expect.T) { expect.Equal(r, "epoch", 1, 2) },
		"waited 1m0s for a leader: none\n\tat expect_test.go": func(r expect.T) {
			expect.Eventually(r, "a leader", func() error { return expect.ErrorUnless(false, "none") })
		},
		"waited 1h0m0s": func(r expect.T) { expect.EventuallyWithin(r, time.Hour, "", func() error { return io.EOF }) },
		"for an answer": func(r expect.T) { expect.EventuallyTrue(r, "an answer", func() bool { return false }) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var r recorder
			if check(&r); !strings.Contains(r.failure, want) {
				t.Errorf("failure %q, want %q", r.failure, want)
			}
		})
	}
}
