package main

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late the kernel may end a sleep. After each wake-up of an idle process, a thread of Go's runtime
// takes dozens of naps of 20 µs. With the default slack of 50 µs, they cost a seventh of a small site's CPU time.
const timerSlack = time.Millisecond

// restartWithTimerSlack replaces the process by itself with timerSlack, unless it already has that much. The runtime
// starts its threads before main, and only root may change their slack afterwards. If it returns, nothing is lost but
// the saving.
func restartWithTimerSlack() {
	runtime.LockOSThread() // the slack belongs to the thread that calls exec
	defer runtime.UnlockOSThread()
	hasSlack := func() bool {
		slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		return time.Duration(slack) >= timerSlack
	}
	binary, _ := exec.LookPath(os.Args[0]) // os.Executable resolves links, which would rename the process
	if hasSlack() || !isSameFile(binary, "/proc/self/exe") {
		return
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) // a real-time process ignores it without an error
	if hasSlack() {
		_ = syscall.Exec(binary, os.Args, os.Environ())
	}
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
