package apiclient

import (
	"context"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
)

// If a node cannot be reached, the error says what is wrong and what to do.
func TestConnectionErrorsAreExplained(t *testing.T) {
	a := ForSocket("/d/admin.sock", "")
	for _, tt := range []struct {
		err  error
		want string
	}{
		{syscall.ENOENT, "no node runs here: there is no socket /d/admin.sock"},
		{syscall.ECONNREFUSED, "the node that used the socket /d/admin.sock has exited"},
		{syscall.EACCES, "you may not use the socket /d/admin.sock"},
		{context.DeadlineExceeded, "/d/admin.sock is not responding"},
		{io.ErrUnexpectedEOF, "/d/admin.sock: dial: unexpected EOF"},
	} {
		if got := a.explainError(fmt.Errorf("dial: %w", tt.err)).Error(); !strings.Contains(got, tt.want) {
			t.Errorf("%v: got %q, want %q", tt.err, got, tt.want)
		}
	}
}
