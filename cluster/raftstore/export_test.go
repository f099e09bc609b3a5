package raftstore

const (
	PageBytes     = pageBytes
	TermFileBytes = termFileBytes
)
