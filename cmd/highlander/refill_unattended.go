package main

import (
	"errors"
	"io"
	"os"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/verify"
)

// ownBinary returns the path of this executable, which a node uses to start commands. It is empty if the path is
// unknown.
func ownBinary() string {
	const running = "/proc/self/exe" // refers to the running version even after an upgrade replaces the file
	if _, err := os.Stat(running); err == nil {
		return running
	}
	path, _ := os.Executable()
	return path
}

// exitWithParent exits when standard input is closed. For a command started by a node, that happens when the node
// exits.
func (c *invocation) exitWithParent() {
	_, _ = io.Copy(io.Discard, os.Stdin) // treat an error like EOF
	c.exit(exitFailed)
}

// runUnattended runs a refill that the leader has started as a child process, and prints the outcome as an api.Attempt,
// which the leader reads. The returned error matters only to someone who runs the command manually.
func (r *refillRun) runUnattended() error {
	attempt, err := r.attempt()
	return errors.Join(err, r.out.print(attempt, func() { r.say("%s", attempt.Reason) }))
}

// attempt restores the missing period that --gap names from the Prometheus servers, without asking for confirmation.
// The returned Attempt tells the leader how the run has ended, also after an error. With --send-nothing it only closes
// the gap if the storage already has the samples.
func (r *refillRun) attempt() (_ api.Attempt, err error) {
	if err := r.applyGap(); err != nil {
		return api.Attempt{Reason: api.RefillFailed, Failure: r.describeFailure(err)}, err
	}
	if err := r.readNode(); err != nil {
		return api.Attempt{Reason: api.RefillFailed, Failure: r.describeFailure(err)}, err
	}
	if r.checker, err = verify.Open(r.ctx, r.options); err != nil {
		return api.Attempt{Reason: api.RefillAwaitsServers, Failure: r.describeFailure(err)}, err
	}
	work := r.newRun()
	defer r.recordResolved(&work.Outcome)
	return work.Unattended(r.ctx, !r.Bool("send-nothing"))
}
