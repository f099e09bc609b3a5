package logqueue_test

import (
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/server/logqueue"
	"github.com/highlander-io/highlander/test/expect"
)

// reader takes nothing until it is opened.
type reader struct {
	opened chan struct{}
	mu     sync.Mutex
	text   strings.Builder
}

func (r *reader) Write(line []byte) (int, error) {
	<-r.opened
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(line)
}

func (r *reader) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

func TestLineIsWrittenBeforeItsCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &reader{opened: make(chan struct{})}
		close(out.opened)
		fmt.Fprintln(logqueue.New(out), "last words")
		expect.Equal(t, "output", out.String(), "last words\n")
	})
}

func TestStalledOutputHoldsNobodyUpAndLosesNothingInSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 10_000
		out := &reader{opened: make(chan struct{})}
		queue := logqueue.New(out)
		logger := slog.New(slog.NewTextHandler(queue, nil))
		queue.ReportDrops(logger)
		began := time.Now()
		for i := range lines {
			logger.Info("line", "number", i, "text", strings.Repeat("x", 1000))
		}
		queue.Flush()
		if waited := time.Since(began); waited > 2*time.Second {
			t.Errorf("the callers have waited for %s", waited)
		}

		close(out.opened)
		synctest.Wait()
		written := strings.Split(strings.TrimSpace(out.String()), "\n")
		report := regexp.MustCompile(`log lines were dropped.* lines=(\d+)`).FindStringSubmatch(written[len(written)-1])
		if report == nil {
			t.Fatalf("the last line is %.100s", written[len(written)-1])
		}
		expect.Equal(t, "written and dropped lines", len(written)-1+expect.Value(strconv.Atoi(report[1])), lines)
		for i, line := range written[:len(written)-1] {
			if !strings.Contains(line, fmt.Sprintf(" number=%d ", i)) {
				t.Fatalf("line %d is %.100s", i, line)
			}
		}
	})
}

// pipe fails while it has no reader.
type pipe struct {
	strings.Builder
	isBroken bool
}

func (p *pipe) Write(line []byte) (int, error) {
	if p.isBroken {
		return 0, io.ErrClosedPipe
	}
	return p.Builder.Write(line)
}

func TestNextReaderLearnsHowManyLinesAreMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &pipe{isBroken: true}
		q := logqueue.New(out)
		q.ReportDrops(slog.New(slog.NewTextHandler(q, nil)))
		for range 3 {
			fmt.Fprintln(q, "lost")
		}
		out.isBroken = false
		fmt.Fprintln(q, "read")
		synctest.Wait()
		expect.Equal(t, out.String(), strings.HasSuffix(out.String(), " lines=3\n"), true)
	})
}
