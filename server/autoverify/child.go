package autoverify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/config"
)

// Child runs each command in a separate process, so that its memory use or a crash does not affect the node.
type Child struct {
	Binary string // the path of the highlander binary
	Socket string // the node's admin socket, from which a command gets all its settings
}

// Check returns an error if the configuration asks for commands that cannot be run.
func (c Child) Check(v *config.Verify) error {
	if c.Binary == "" && (v.Every != 0 || v.RefillGaps) {
		return errors.New("verify.every and verify.refill_gaps run the highlander command: a program that embeds the server " +
			"must set the path of that binary in server.Options.Binary")
	}
	return nil
}

// Run returns the output of a command once it has exited. The command is killed when ctx is done.
func (c Child) Run(ctx context.Context, args ...string) ([]byte, error) {
	command := exec.CommandContext(ctx, c.Binary, append(args, "--unattended", "--output=json", "--admin.socket="+c.Socket)...)
	command.Args[0] = "highlander"
	// The command would read the node's own environment variables as flags, so remove them. It needs the others, such
	// as the proxy and AWS settings.
	command.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, config.EnvName("")) })
	var output bytes.Buffer
	command.Stdout = &output
	var trace crashTrace
	command.Stderr = &trace
	command.WaitDelay = time.Second
	// The command exits when its stdin is closed, so it does not outlive a node that is killed.
	if _, err := command.StdinPipe(); err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	// Ask Linux to kill the command rather than the node if memory runs out. Other systems do not have this file.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", command.Process.Pid), []byte("1000"), 0)
	switch err := command.Wait(); {
	case err == nil:
		return output.Bytes(), nil
	case trace.hasCrashed:
		return nil, errors.New("it crashed at " + cmp.Or(trace.place, "an unknown place"))
	case command.ProcessState.ExitCode() < 0:
		return nil, errors.New("it was killed, as when memory runs out")
	}
	return output.Bytes(), fmt.Errorf("it exited with status %d", command.ProcessState.ExitCode())
}

// crashTrace consumes a command's stderr and keeps only the location of a crash, because a panic message
// may contain a secret.
type crashTrace struct {
	line       []byte
	hasCrashed bool
	place      string
}

var (
	traceBegins = regexp.MustCompile(`^goroutine \d+ .*\]:\n`)
	traceFrame  = regexp.MustCompile(`^\t.*/((?:cmd|server|verify|api)/[\w/]{1,200}\.go:\d+)`)
)

// Write scans the output line by line for a Go stack trace, and remembers the first frame of the commands. It keeps at most
// lineMax bytes of a line, which may arrive in several calls.
func (c *crashTrace) Write(output []byte) (int, error) {
	const lineMax = 1 << 10
	for part := range bytes.Lines(output) {
		c.line = append(c.line, part[:min(len(part), lineMax-len(c.line))]...)
		if !bytes.HasSuffix(part, []byte("\n")) {
			break
		}
		c.hasCrashed = c.hasCrashed || traceBegins.Match(c.line)
		if frame := traceFrame.FindSubmatch(c.line); frame != nil && c.hasCrashed {
			c.place = cmp.Or(c.place, string(frame[1]))
		}
		c.line = c.line[:0]
	}
	return len(output), nil
}
