package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// LossFile is the file in which a repair records what it could not save. A repair resets the counters, so the
	// status can report the loss only from this file.
	LossFile = "loss.json"
	// lossShownFor is how long the status shows a loss as a problem, unless it is acknowledged.
	lossShownFor = 24 * time.Hour
)

// Loss describes the entries that a repair could not read, and that were not yet delivered to a destination.
type Loss struct {
	Repaired time.Time `json:"repaired"`
	Entries  uint64    `json:"entries"`
	// From and To enclose the timestamps of the missing samples. Each is zero if no batch on that side is left.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
}

// IsShown reports whether there is a loss that is recent enough to be shown as a problem.
func (l Loss) IsShown(now time.Time) bool { return l.Entries > 0 && now.Sub(l.Repaired) < lossShownFor }

// Period describes the time in which samples are missing: "between 2026-03-01 12:00:05 and 2026-03-01 12:03:10 UTC".
func (l Loss) Period() string {
	from := l.From.UTC().Format(time.DateTime)
	to := l.To.UTC().Format(time.DateTime)
	switch {
	case l.From.IsZero() && l.To.IsZero():
		return "before the repair"
	case l.From.IsZero():
		return fmt.Sprintf("before %s UTC", to)
	case l.To.IsZero():
		return fmt.Sprintf("between %s UTC and the node's stop", from)
	}
	return fmt.Sprintf("between %s and %s UTC", from, to)
}

// Gap returns the loss as an entry for the cluster's list of gaps, the periods whose samples are missing. node is the
// repaired node. An unknown start becomes 0, and an unknown end becomes the time of the repair.
func (l Loss) Gap(node string) fsm.GapRecord {
	g := fsm.GapRecord{Cause: fsm.CauseRepair, Found: l.Repaired.UnixMilli(), Source: node}
	g.To = g.Found
	if !l.To.IsZero() {
		g.To = l.To.UnixMilli()
	}
	if !l.From.IsZero() {
		g.From = min(l.From.UnixMilli(), g.To)
	}
	return g
}

// ReadLoss returns what the last repair of a damaged data directory could not save, as LossFile records it. The result
// is zero if there is no such file.
func ReadLoss(dir string) (loss Loss, err error) {
	file := filepath.Join(dir, LossFile)
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return loss, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &loss)
	}
	if err != nil {
		return Loss{}, fmt.Errorf("read %s: %w", file, err)
	}
	return loss, nil
}
