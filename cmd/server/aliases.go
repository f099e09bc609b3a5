package server

import (
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
)

// The data that a node exchanges with its clients. Package api describes each type.
//
//nolint:revive // the comments are at the types that these names stand for
type (
	Document           = api.Document
	NodeStatus         = api.NodeStatus
	ClusterStatus      = api.ClusterStatus
	MemberStatus       = api.MemberStatus
	GroupStatus        = api.GroupStatus
	SourceStatus       = api.SourceStatus
	GroupSamples       = api.GroupSamples
	StandbyRequests    = api.StandbyRequests
	Switchover         = api.Switchover
	DestinationStatus  = api.DestinationStatus
	Backlog            = api.Backlog
	DestinationSamples = api.DestinationSamples
	HeldSamples        = api.HeldSamples
	ReplayStatus       = api.ReplayStatus
	StorageStatus      = api.StorageStatus
	DeadLetter         = api.DeadLetter
	LetterSeries       = api.LetterSeries
	Problem            = api.Problem
	ClusterChange      = api.ClusterChange
	SourceChange       = api.SourceChange
	DestinationChange  = api.DestinationChange
	LetterSelection    = api.LetterSelection
	LetterChange       = api.LetterChange
	Effect             = api.Effect
	ConfigInForce      = api.ConfigInForce
	RepairResult       = api.Repair
)

// Severities of a problem, and effects of critical problems.
const (
	Critical       = api.Critical
	Warning        = api.Warning
	WritesRejected = api.WritesRejected
	DataLost       = api.DataLost
	DataAtRisk     = api.DataAtRisk
)

// AdminSocket returns the path of the admin socket of the node whose data directory is dir.
func AdminSocket(dir string) string { return api.AdminSocket(dir) }

// DurationText writes a duration in the largest unit that is precise enough: 350ms, 12s, 5m, 3h, 2d.
func DurationText(d time.Duration) string { return text.Duration(d) }

// SecondsText writes a number of seconds in the largest unit that is precise enough: 12s, 5m, 3h. The number may be too
// large for a time.Duration.
func SecondsText(seconds float64) string { return text.Seconds(seconds) }

// SizeText writes a size in binary units: 3MiB, 1.5GiB.
func SizeText[T text.Integer](bytes T) string { return text.Size(bytes) }

// NumberText writes a number with commas between the thousands: 184,000.
func NumberText[T text.Integer](n T) string { return text.Number(n) }

// CountText writes a number of things: 1 sample, 184,000 samples.
func CountText[T text.Integer](n T, thing string) string { return text.Count(n, thing) }
