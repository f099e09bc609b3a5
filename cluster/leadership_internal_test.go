package cluster

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// Callers of Confirm that wait for the same question to the followers share its answer. A caller that comes after the question was sent
// waits for the next one.
func TestWaitingCallersShareOneConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &Leadership{ctx: ctx, questions: make(chan chan error)}
		asked := 0
		go l.answerConfirmCalls(func() error {
			asked++
			time.Sleep(time.Second)
			return fmt.Errorf("answer %d", asked)
		})
		answers := make(chan error, 3)
		for _, pause := range []time.Duration{0, time.Second / 2, 0} { // the second and the third come while the first is asked
			time.Sleep(pause)
			go func() { l.questions <- answers }()
		}
		for _, want := range []string{"answer 1", "answer 2", "answer 2"} {
			expect.Error(t, <-answers, nil, want)
		}
		time.Sleep(time.Second)
		if asked != 2 {
			t.Errorf("%d questions, want 2", asked)
		}
		cancel()
	})
}
