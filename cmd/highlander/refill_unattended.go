package main

import (
	"errors"
	"io"
	"os"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/tools/audit/verify"
)

// ownBinary returns the path under which a node starts commands, or an empty one.
func ownBinary() string {
	const running = "/proc/self/exe" // it stays this version when an upgrade replaces the file
	if _, err := os.Stat(running); err == nil {
		return running
	}
	path, _ := os.Executable()
	return path
}

// exitWithParent ends a command that a node has started when its input ends, as it does with that node's process.
func (c *invocation) exitWithParent() {
	_, _ = io.Copy(io.Discard, os.Stdin) // an error is an end too
	c.exit(exitFailed)
}

// runUnattended prints an api.Attempt for the leader. The error is only for somebody who runs this by hand.
func (r *refilling) runUnattended() error {
	attempt, err := r.attempt()
	return errors.Join(err, r.out.print(attempt, func() { r.say("%s", attempt.Reason) }))
}

func (r *refilling) attempt() (_ api.Attempt, err error) {
	if err := r.aimAtGap(); err != nil {
		return api.Attempt{Reason: api.RefillFailed, Failure: r.describeFailure(err)}, err
	}
	if err := r.readNode(); err != nil {
		return api.Attempt{Reason: api.RefillFailed, Failure: r.describeFailure(err)}, err
	}
	if r.checker, err = verify.Open(r.ctx, r.options); err != nil {
		return api.Attempt{Reason: api.RefillAwaitsServers, Failure: r.describeFailure(err)}, err
	}
	work := r.newRun()
	defer r.recordMended(&work.Outcome)
	return work.Unattended(r.ctx, !r.Bool("send-nothing"))
}
