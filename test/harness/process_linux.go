package harness

import "syscall"

// processAttributes makes Linux kill a process if the test binary is killed. It would also do so when the starting
// thread ends, but Go keeps its threads.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
