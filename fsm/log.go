package fsm

// Log is this node's log, from which ingest builds cutoffs and egress delivers.
type Log interface {
	// First returns the lowest index in the log.
	First() uint64
	Reader(from uint64) LogReader
}

// LogReader reads the log forwards.
type LogReader interface {
	// Next returns the next entry up to the index limit. After io.EOF it may be called again with a higher limit. The entry is valid until
	// the next call. Entries of Raft itself are returned empty.
	Next(limit uint64) (index uint64, entry []byte, err error)
	Close()
}
