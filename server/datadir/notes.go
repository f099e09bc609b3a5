package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/highlander-io/highlander/cluster/raftstore"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
)

// readJSON returns the value in a file, or the zero value if the file does not exist.
func readJSON[T any](path string) (T, error) {
	var value, none T
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	if err := json.Unmarshal(content, &value); err != nil {
		return none, fmt.Errorf("read %s: %w", path, err)
	}
	return value, nil
}

// writeJSON replaces a file. A crash leaves the old or the new value.
func writeJSON[T any](path string, value T) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return raftstore.ReplaceFile(path, append(content, '\n'))
}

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

// rulesFile has the relabelling rules with which release 1.13.0 last ran on the node.
const rulesFile = "rules.json"

// Rules are the write_relabel_configs of a destination.
type Rules struct {
	Account string          `json:"account"` // see config.Config.AccountHashOf1130
	Current json.RawMessage `json:"current"`
	// Before has the rules that it had when each other destination was added, if they have changed since.
	Before map[string]json.RawMessage `json:"before,omitempty"`
}

// ReadRules returns the rules by destination, or nil if there is no such file.
func ReadRules(dir string) (map[string]Rules, error) {
	return readJSON[map[string]Rules](filepath.Join(dir, rulesFile))
}

// sitesFile lists the groups whose sender is another highlander. Releases up to 1.8.0 ignore it.
const sitesFile = "sites.json"

// Site is a group whose sender is another highlander. Releases up to 1.12.0 read only the group.
type Site struct {
	fsm.GroupID
	Report *sitelink.Heard `json:"report,omitempty"`
}

// ReadSites returns the groups that WriteSites has saved, or none if it was never called.
func ReadSites(dir string) ([]Site, error) {
	return readJSON[[]Site](filepath.Join(dir, sitesFile))
}

// WriteSites replaces the list of groups whose sender is another highlander. A crash leaves the old or the new list.
func WriteSites(dir string, sites []Site) error {
	return writeJSON(filepath.Join(dir, sitesFile), sites)
}

// tenantsFile says where each destination wrote to when release 1.12.0 or 1.13.0 last ran on the node.
const tenantsFile = "tenants.json"

// Tenant is where a destination writes to, according to this node's configuration.
type Tenant struct {
	Hash string `json:"hash"` // see config.Identity
	// ChangedAt is when this node saw Hash change, in Unix milliseconds. It is 0 if it never has.
	ChangedAt int64 `json:"changed_at,omitempty"`
}

// ReadTenants returns the tenants by destination, or nil if there is no such file.
func ReadTenants(dir string) (map[string]Tenant, error) {
	return readJSON[map[string]Tenant](filepath.Join(dir, tenantsFile))
}
