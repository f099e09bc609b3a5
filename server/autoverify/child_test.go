package autoverify_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/server/autoverify"
	"github.com/highlander-io/highlander/test/expect"
)

// The test binary is the child too.
func TestMain(m *testing.M) {
	switch {
	case slices.Contains(os.Args, "panic"):
		panic("the password is hunter2")
	case slices.Contains(os.Args, "kill"):
		fmt.Println(expect.Value(os.FindProcess(os.Getpid())).Kill())
		time.Sleep(time.Minute)
	case slices.Contains(os.Args, "exit"):
		fmt.Fprintln(os.Stderr, "the password is hunter2")
		os.Exit(2)
	default:
		m.Run()
	}
}

func TestChildSaysHowItHasEndedAndQuotesNothing(t *testing.T) {
	for command, want := range map[string]string{
		"panic": `^it crashed at server/autoverify/child_test.go:\d+$`,
		"kill":  `^it was killed`,
		"exit":  `^it exited with status 2$`,
	} {
		_, err := autoverify.Child{Binary: expect.Value(os.Executable())}.Run(t.Context(), command)
		if !regexp.MustCompile(want).MatchString(fmt.Sprint(err)) {
			t.Errorf("%s: got %v, want %s", command, err, want)
		}
	}
}
