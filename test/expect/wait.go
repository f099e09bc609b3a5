package expect

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// Patience is the longest time for which a test waits for a condition. An idle machine needs far less for any step.
const Patience = 60 * time.Second

// pauseMax is the longest pause between two checks. The first pauses are shorter, because most conditions come true at once.
const pauseMax = 20 * time.Millisecond

// Eventually calls check again and again until it returns nil. After a minute it fails the test with the last error, and with the lines of
// the test that led to this call.
func Eventually(t T, what string, check func() error) {
	EventuallyWithin(t, Patience, what, check)
}

// EventuallyTrue is Eventually for a condition that cannot say why it is false.
func EventuallyTrue(t T, what string, isTrue func() bool) {
	Eventually(t, what, func() error { return ErrorUnless(isTrue(), "it did not happen") })
}

// EventuallyWithin is Eventually with another limit than a minute.
func EventuallyWithin(t T, patience time.Duration, what string, check func() error) {
	if err := Poll(patience, check); err != nil {
		t.Fatalf("waited %v for %s: %v%s", patience, what, err, testLines())
	}
}

// testLines lists the lines of test code that led to a wait. So functions that wait need not call t.Helper.
func testLines() (lines string) {
	stack := make([]uintptr, 50)
	frames := runtime.CallersFrames(stack[:runtime.Callers(3, stack)])
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if strings.Contains(frame.Function, "/highlander/") && !strings.HasSuffix(frame.File, "/wait.go") {
			lines += fmt.Sprintf("\n\tat %s:%d", filepath.Base(frame.File), frame.Line)
		}
	}
	return lines
}

// Poll calls check again and again until it returns nil. After the time patience it returns the last error.
func Poll(patience time.Duration, check func() error) error {
	deadline := time.Now().Add(patience)
	for pause := time.Millisecond; ; pause = min(pause+pause/8, pauseMax) {
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(pause)
	}
}

// ErrorUnless returns nil if ok is true, or else an error with this text.
func ErrorUnless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
