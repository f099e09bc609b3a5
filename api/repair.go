package api

import "time"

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
