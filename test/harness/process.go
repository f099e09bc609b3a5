package harness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// Process is a program that a test has started. Its output goes to a file, and a failed test shows the end of it.
type Process struct {
	Name string
	cmd  *exec.Cmd
	log  string
	from int64 // where this process's output begins in the log; earlier processes of the same name wrote the bytes before
	done chan struct{}
	err  error // result of cmd.Wait; may be read when done is closed
}

// Start starts a program. When the test is over, the program is killed.
func Start(t testing.TB, name string, path string, args ...string) *Process {
	return StartEnv(t, name, nil, path, args...)
}

// environment returns the variables for a program: more, and those of this process without the ones that steer tests.
// highlander would warn of those.
func environment(more ...string) []string {
	isForTests := func(variable string) bool { return strings.HasPrefix(variable, "HIGHLANDER_") }
	return append(slices.DeleteFunc(os.Environ(), isForTests), more...)
}

// StartEnv is Start with additional environment variables.
func StartEnv(t testing.TB, name string, env []string, path string, args ...string) *Process {
	t.Helper()
	p := &Process{Name: name, log: filepath.Join(logDir(t), name+".log"), done: make(chan struct{})}
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	expect.NoError(t, err)
	defer out.Close()
	if info, err := out.Stat(); err == nil {
		p.from = info.Size()
	}
	p.cmd = exec.Command(path, args...)
	p.cmd.Env = environment(env...)
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.SysProcAttr = processAttributes()
	if err := p.cmd.Start(); err != nil {
		t.Fatalf("start %s: %v", name, err)
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.done)
	}()
	t.Cleanup(p.Kill)
	return p
}

var logDirs sync.Map // by testing.TB, the directory with the output of the test's processes

func logDir(t testing.TB) string {
	if dir, ok := logDirs.Load(t); ok {
		return dir.(string)
	}
	dir := t.TempDir()
	logDirs.Store(t, dir)
	t.Cleanup(func() {
		logDirs.Delete(t)
		if t.Failed() {
			showLogs(t, dir)
		}
	})
	return dir
}

// logTailBytes is how many bytes of each process's output a failed test shows.
const logTailBytes = 6000

func showLogs(t testing.TB, dir string) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.log"))
	keep := os.Getenv("HIGHLANDER_TEST_LOGS")
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil || len(data) == 0 {
			continue
		}
		if keep != "" {
			_ = os.WriteFile(filepath.Join(keep, filepath.Base(file)), data, 0o644)
		}
		if len(data) > logTailBytes {
			data = data[len(data)-logTailBytes:]
			data = data[bytes.IndexByte(data, '\n')+1:]
		}
		t.Logf("--- end of %s ---\n%s", filepath.Base(file), data)
	}
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal to the process.
func (p *Process) Signal(sig syscall.Signal) error { return p.cmd.Process.Signal(sig) }

// Terminate sends SIGTERM and waits until the process has ended.
func (p *Process) Terminate(t testing.TB) {
	t.Helper()
	_ = p.Signal(syscall.SIGTERM)
	if _, err := p.WaitExit(expect.Patience); err != nil {
		t.Fatal(err)
	}
}

// Kill ends the process with SIGKILL, also while it is paused, and waits until it has ended.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}

// Running says whether the process still runs.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// WaitExit waits until the process has ended, and returns its exit status; -1 if a signal ended it.
func (p *Process) WaitExit(patience time.Duration) (int, error) {
	select {
	case <-p.done:
	case <-time.After(patience):
		return 0, fmt.Errorf("%s still runs after %v", p.Name, patience)
	}
	var failed *exec.ExitError
	if p.err != nil && !errors.As(p.err, &failed) {
		return 0, p.err
	}
	return p.cmd.ProcessState.ExitCode(), nil
}

// WaitOutput waits until the process has written this text.
func (p *Process) WaitOutput(t testing.TB, text string) {
	expect.Eventually(t, fmt.Sprintf("%q from %s", text, p.Name), func() error {
		return expect.ErrorUnless(strings.Contains(p.Output(), text), "%s", p.Output())
	})
}

// Output returns everything that the process has written so far.
func (p *Process) Output() string {
	data, _ := os.ReadFile(p.log)
	return string(data[min(p.from, int64(len(data))):])
}
