package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
)

// AdminSocket returns the path of the admin socket of the node whose data directory is dir.
func AdminSocket(dir string) string { return filepath.Join(dir, "admin.sock") }

// UnattendedHeader marks the requests of a verify or refill that the leader has started itself.
const UnattendedHeader = "X-Highlander-Unattended"

// Kinds of errors of admin commands. Package admin maps them to HTTP statuses.
var (
	ErrBadInput    = errors.New("bad input")
	ErrUnavailable = errors.New("not possible at the moment")
	ErrNoLeader    = fmt.Errorf("%w: the cluster has no leader; `highlander cluster status` shows which nodes are reachable", ErrUnavailable)
)

// ClusterChange has the arguments of a command about the nodes: Address for join, Node for remove and transfer-leadership, none for leave.
type ClusterChange struct {
	Address string `json:"address,omitempty"` // address of another node's cluster port
	Node    string `json:"node,omitempty"`    // name or UUID of the node
	Force   bool   `json:"force,omitempty"`   // remove the node although it still answers
}

// ChangeResult is part of the result of a command that also succeeds if there is nothing to do.
type ChangeResult struct {
	Changed *bool `json:"changed,omitempty"` // nodes up to 1.13.0 omit it
}

// StopResult is the result of ok-to-stop for a node that may be stopped.
type StopResult struct {
	ClusterChange
	IsLogFull bool `json:"log_full,omitempty"` // writes are rejected with or without the node
	// Witnesses names the witnesses whose disks limit the new backlog while the node is stopped.
	Witnesses []string `json:"witnesses,omitempty"`
}

// JoinResult is the result of a join.
type JoinResult struct {
	WasMember bool `json:"was_member,omitempty"` // the node already belonged to that cluster
}

// SourceChange has the arguments of a command about a group or one of its sources.
type SourceChange struct {
	Op     string `json:"op"` // pin, unpin, promote, weight or forget
	Tenant string `json:"tenant"`
	Group  string `json:"group"`
	Source string `json:"source"`
	Path   string `json:"path,omitempty"` // only for forget: this path of the source, and not all of it
	Weight uint64 `json:"weight"`
}

// SourceResult is the result of a command about a group or one of its sources.
type SourceResult struct {
	ChangeResult
	Warning string `json:"warning,omitempty"` // the command was carried out, and may do harm
}

// OpSkipMoved drops only those series of a backlog that have moved to another destination.
const OpSkipMoved = "skip_moved"

// DestinationChange has the arguments of a command about a destination.
type DestinationChange struct {
	Op   string `json:"op"` // pause, resume, skip, skip_moved or forget
	Name string `json:"name"`
	To   uint64 `json:"to,omitempty"` // index of the last entry to skip; 0: the whole backlog
}

// DestinationResult is the result of a command about a destination.
type DestinationResult struct {
	ChangeResult
	Effect
}

// LetterSelection says which dead letters a command is about. An empty field matches all dead letters.
type LetterSelection struct {
	ID          string `json:"id,omitempty"`
	Destination string `json:"destination,omitempty"`
	Reason      string `json:"reason,omitempty"` // a part of the destination's answer; upper and lower case do not matter
}

// Matches reports whether the selection includes a dead letter.
func (l LetterSelection) Matches(id, destination, answer string) bool {
	return (l.ID == "" || l.ID == id) && (l.Destination == "" || l.Destination == destination) &&
		strings.Contains(strings.ToLower(answer), strings.ToLower(l.Reason))
}

// LetterChange has the arguments of a command about dead letters.
type LetterChange struct {
	Op string `json:"op"` // retry or purge
	LetterSelection
}

// LetterBody has the samples of a dead letter as they were refused, for `dead-letter export`.
type LetterBody struct {
	Protocol wire.Protocol `json:"protocol"`
	Body     []byte        `json:"body"` // a remote-write body, as a snappy block
}

// LetterDecodedMax limits the decoded size of a dead letter. Real dead letters are much smaller.
const LetterDecodedMax = 64 << 20

// Effect counts the samples and dead letters that an admin command has dropped or is sending again.
type Effect struct {
	Samples uint64 `json:"samples"`
	Letters int    `json:"dead_letters,omitempty"`
}

// ConfigInForce is the configuration that a node runs with, for `highlander config show`.
type ConfigInForce struct {
	File    string   `json:"file"`               // path of the file; empty if the node runs without one
	YAML    string   `json:"yaml"`               // the configuration without secrets
	ByFlags []string `json:"by_flags,omitempty"` // names of the destinations from --remote-write.url
	// ExpandsEnv is true if the node replaces ${NAME} in its file by environment variables.
	ExpandsEnv bool `json:"expands_env,omitempty"`
}

// These routes concern one process, so they are served on its admin socket, and not to other nodes.
const (
	ReloadPath  = "/v1/config/reload"
	MetricsPath = "/v1/metrics"
)

// Reload is the result of a successful reload of the configuration file.
type Reload struct {
	File         string   `json:"file"`
	Warnings     []string `json:"warnings,omitempty"`
	NeedsRestart []string `json:"needs_restart,omitempty"` // keys whose new values are not in effect yet
	// Changed is true if the reload has changed a setting that is in effect. Nodes up to 1.12.0 omit it.
	Changed *bool `json:"changed,omitempty"`
	BacklogEffects
}

// BacklogEffects is what a reload does to waiting samples.
type BacklogEffects struct {
	NewURLs []NewURL      `json:"new_urls,omitempty"`
	Moved   []MovedSeries `json:"moved,omitempty"`
}

// NewURL is a destination whose URL a reload has changed.
type NewURL struct {
	Destination    string `json:"destination"`
	URL            string `json:"url"`             // without credentials
	WaitingSamples uint64 `json:"waiting_samples"` // the backlog just before the reload
	// AwaitsLeader is true if the leader still delivers to another URL.
	AwaitsLeader bool `json:"awaits_leader,omitempty"`
}

// Repair is the result of `wal repair`.
type Repair struct {
	Batches     uint64 `json:"batches"`      // accepted batches that were kept
	LostEntries uint64 `json:"lost_entries"` // entries that could not be read
	// LostUndelivered counts the LostEntries that at least one destination had not received yet. Their samples are
	// lost.
	LostUndelivered uint64 `json:"lost_undelivered_entries"`
	// MissingFrom and MissingTo enclose the timestamps of the lost samples. Each is absent if no batch survived on that
	// side.
	MissingFrom time.Time         `json:"missing_from,omitzero"`
	MissingTo   time.Time         `json:"missing_to,omitzero"`
	Backlogs    map[string]uint64 `json:"backlog_samples"` // by destination
	Aside       string            `json:"damaged_files"`   // the directory that has the old files
	// Resumed is true if an interrupted repair was completed. The numbers are unknown in that case.
	Resumed bool `json:"resumed,omitempty"`
}

// Respond writes a JSON answer.
func Respond(w http.ResponseWriter, status int, document any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false) // people read the answer too, and copy URLs from it
	_ = encoder.Encode(document) // it fails only if the client is gone
}
