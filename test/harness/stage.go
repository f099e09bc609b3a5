package harness

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Stage stands in for testing.T, so that a program that is no test can use this package. It prints instead of logging, and cleans up when
// OnStage returns.
type Stage struct {
	testing.TB // nil: a method that is not defined below must not be called
	cleanups   []func()
	failed     bool
}

var errStage = errors.New("stage ended")

// OnStage runs f, then all functions that were registered with Cleanup, newest first. It returns the exit status for the program.
func OnStage(f func(*Stage)) (code int) {
	s := &Stage{}
	defer func() {
		r := recover()
		s.runCleanups()
		if s.failed {
			code = 1
		}
		if err, ok := r.(error); r != nil && (!ok || !errors.Is(err, errStage)) {
			panic(r)
		}
	}()
	f(s)
	return 0
}

func (s *Stage) runCleanups() {
	for len(s.cleanups) > 0 {
		last := len(s.cleanups) - 1
		f := s.cleanups[last]
		s.cleanups = s.cleanups[:last]
		f()
	}
}

// Helper does nothing. testing.TB demands it.
func (s *Stage) Helper() {}

// Cleanup registers a function that runs when the stage ends.
func (s *Stage) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

// TempDir makes a directory that is removed when the stage ends.
func (s *Stage) TempDir() string {
	dir, err := os.MkdirTemp("", "highlander-stage-")
	expect.NoError(s, err)
	s.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Failed says whether an error was printed.
func (s *Stage) Failed() bool { return s.failed }

// Logf prints a line.
func (s *Stage) Logf(format string, args ...any) { fmt.Printf(format+"\n", args...) }

// Errorf prints a line on standard error and goes on.
func (s *Stage) Errorf(format string, args ...any) {
	s.failed = true
	fmt.Fprintf(os.Stderr, format+"\n", args...)
}

// Fatal prints an error and ends the stage.
func (s *Stage) Fatal(args ...any) { s.Fatalf("%s", fmt.Sprintln(args...)) }

// Fatalf prints an error and ends the stage.
func (s *Stage) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	panic(errStage)
}

// Skipf is Fatalf: a program cannot do without what a test would skip.
func (s *Stage) Skipf(format string, args ...any) { s.Fatalf(format, args...) }
