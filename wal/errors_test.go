package wal_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/wal"
)

func TestMissingFileIsNamedInWords(t *testing.T) {
	options := wal.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20}
	log := expect.Value(wal.Open(options))
	expect.NoError(t, log.StoreLog(&raft.Log{Index: 1, Term: 1}), log.Close(), os.Remove(filepath.Join(options.Dir, "first")))
	_, err := wal.Open(options)
	expect.Error(t, err, nil, `the file "first" is missing`)
}
