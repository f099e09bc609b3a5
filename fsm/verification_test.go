package fsm_test

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func hours(from, to int64) fsm.Period { return seconds(3600*from, 3600*to) }

func TestWhatRunsOfVerifyProve(t *testing.T) {
	m := withGapAtLevel7(t)
	var none fsm.Period
	for _, step := range []struct {
		name             string
		now              int64
		run              fsm.VerifyRun
		proven, findings fsm.Period
		checkedTo        int64
	}{
		{"the first run", 20, fsm.VerifyRun{Period: hours(10, 20)}, hours(10, 20), none, 20},
		{"the next one", 22, fsm.VerifyRun{Period: hours(20, 22)}, hours(10, 22), none, 22},
		{"an older period", 23, fsm.VerifyRun{Period: hours(1, 12)}, hours(10, 22), none, 22},
		{"a narrowed run", 24, fsm.VerifyRun{Period: hours(1, 24), IsNarrowed: true}, hours(10, 22), none, 22},
		{"a failure", 24, fsm.VerifyRun{Period: hours(1, 24), Result: fsm.VerifyFailed}, hours(10, 22), none, 22},
		{"findings", 25, fsm.VerifyRun{Period: hours(1, 25), Findings: hours(15, 16)}, hours(10, 15), hours(15, 16), 25},
		{"a run that leaves some time out", 28, fsm.VerifyRun{Period: hours(27, 28)}, hours(27, 28), hours(15, 16), 25},
		{"their period is complete", 29, fsm.VerifyRun{Period: hours(14, 17)}, hours(27, 28), none, 25},
		{"a clock is ahead", 900, fsm.VerifyRun{Period: hours(700, 900)}, hours(700, 900), none, 900},
		{"it is right again", 31, fsm.VerifyRun{Period: hours(30, 31)}, hours(30, 31), none, 31},
	} {
		run := step.run
		run.Destination = "lts"
		run.Time = hours(0, step.now).To
		run.Result = cmp.Or(run.Result, fsm.VerifyComplete)
		if run.Findings != none {
			run.Result = fsm.VerifyFindings
		}
		m.must(&run)
		v := restored(t, snapshotBytes(t, m.FSM)).Verification("lts")
		expect.Equal(t, step.name+": proven", v.Proven, step.proven)
		expect.Equal(t, step.name+": findings", v.Findings, step.findings)
		expect.Equal(t, step.name+": checked", v.CheckedTo, hours(0, step.checkedTo).To)
	}
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://another"})
	expect.Equal(t, "of another storage", m.Verification("lts"), fsm.Verification{})
}

func TestAttemptsOutlastARestart(t *testing.T) {
	m := withGapAtLevel7(t)
	attempts := fsm.GapAttempts{Gap: 1, Count: 2, Reason: "failed", HasSentAll: true, Time: 3}
	m.must(&attempts)
	m.refuses(fsm.ErrUnknown, "gap 2", &fsm.GapAttempts{Gap: 2})
	expect.Equal(t, "the attempts", restored(t, snapshotBytes(t, m.FSM)).GapAttempts()[1], attempts)
}

func TestProofReplacesOnlyItsPredecessor(t *testing.T) {
	m := withGapAtLevel7(t)
	by := fsm.ProofSelection{Match: []string{"a"}, Ignore: []string{"b"}, LacksServers: true, IsSample: true}
	p := fsm.Proof{
		Destination: "lts", Revision: 1, Failure: "it crashed", SettledTo: 1, AwaitedTo: 2, Delay: 3, Groups: []uint64{4},
		Verification: fsm.Verification{Last: fsm.VerifyRun{Result: fsm.VerifyFailed}, Proven: hours(7, 9)},
		Compared:     []fsm.ProofSpan{{Period: hours(5, 9), Groups: 1, IsEverySeries: true}},
		Unmended:     []fsm.ProofFinding{{Period: hours(6, 7), Group: 4, FoundBy: by, IsAcknowledged: true}},
	}
	m.refuses(fsm.ErrFeatureLevel, "8", &p)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level8})
	m.must(&p)
	m.refuses(fsm.ErrInUse, "expected revision 2", &p)
	expect.Equal(t, "after a restart", fmt.Sprint(restored(t, snapshotBytes(t, m.FSM)).Proof("lts")), fmt.Sprint(p))
	m.must(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://another"})
	expect.Equal(t, "of another storage", m.Verification("lts"), fsm.Verification{})
}
