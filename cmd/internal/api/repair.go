package api

import "time"

// Repair is the result of `wal repair`.
type Repair struct {
	Batches     uint64 `json:"batches"`      // accepted batches that were kept
	LostEntries uint64 `json:"lost_entries"` // entries that could not be read
	// LostUndelivered is the part of LostEntries that a destination had not passed. Samples in these are lost.
	LostUndelivered uint64 `json:"lost_undelivered_entries"`
	// MissingFrom and MissingTo enclose the timestamps of these samples. Each is absent if no batch on that side is left.
	MissingFrom time.Time         `json:"missing_from,omitzero"`
	MissingTo   time.Time         `json:"missing_to,omitzero"`
	Backlogs    map[string]uint64 `json:"backlog_samples"` // by destination
	Aside       string            `json:"damaged_files"`   // the directory that has the old files
	// Resumed says that an interrupted repair was completed. Then the numbers are not known.
	Resumed bool `json:"resumed,omitempty"`
}
