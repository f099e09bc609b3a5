package fsm

import "fmt"

const (
	GroupIdleMin    = groupIdleMin
	GroupsForgotten = groupsForgotten
	LineBytes       = lineBytes
	SourcesGranted  = sourcesGranted
	UsageBytesMin   = usageBytesMin
)

// ForgetFatalError lets a stopped FSM give snapshots again, so that a test can see whether the state has changed.
func (f *FSM) ForgetFatalError() { f.broken = nil }

// CheckCachedSums adds up two sums again that the state caches. A wrong sum would show only much later, at a limit.
func (f *FSM) CheckCachedSums() error {
	sources, retrying := 0, map[string]Backlog{}
	for _, g := range f.state.groups.byID {
		sources += len(g.Sources)
	}
	if sources != f.state.groups.sources {
		return fmt.Errorf("FSM-8: %d sources, counted as %d", sources, f.state.groups.sources)
	}
	for _, l := range f.DeadLetters() {
		if l.Retrying {
			retrying[l.Destination] = retrying[l.Destination].Plus(l.backlog())
		}
	}
	for _, d := range f.Destinations() {
		if _, fits := d.ownBacklog(); !fits || d.retrying != retrying[d.Name] {
			return fmt.Errorf("FSM-2: %+v is being retried at %+v", retrying[d.Name], d)
		}
	}
	return nil
}

// GapsMax is the bound of the list of gaps.
const GapsMax = gapsMax

// TakeLate does what a late batch does to the gaps.
func (f *FSM) TakeLate(id GroupID, source string, samples uint64, p Period) bool {
	return f.state.recordLateSamples(id, source, samples, p)
}

// AppendPacked is AppendRecompressed with an encoder of the test's choice.
var AppendPacked = (*Batch).appendPacked
