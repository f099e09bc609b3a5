//go:build !linux

package harness

import "syscall"

// processAttributes cannot tie a process to the test binary here, so it outlives one that is killed.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
