// Package datadir finds out whether this build knows the format of a data directory, without writing into it. It also
// reads and writes the small JSON files in which a node notes what is not replicated.
package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir/legacy"
	"github.com/highlander-io/highlander/wal"
)

// CheckFormat returns an error if a later release has written the directory in a format that this build does not know.
// It must be called before anything is written. It ignores damage and a missing directory, which are reported when the
// directory is opened.
func CheckFormat(dir string) error {
	err := cluster.CheckIdentityVersion(dir)
	if err == nil {
		err = checkLog(dir)
	}
	for _, newer := range []error{cluster.ErrVersion, wal.ErrVersion, fsm.ErrVersion, fsm.ErrKind} {
		if errors.Is(err, newer) {
			return fmt.Errorf("data directory %s was written by a newer version of highlander, and was left unchanged: %w", dir, err)
		}
	}
	return nil
}

// CheckConverted returns an error if the directory still has the format of release 0.1.0.
func CheckConverted(dir string) error {
	if !legacy.Found(dir) {
		return nil
	}
	return fmt.Errorf("data directory %s was written by highlander 0.1.0, and was left unchanged: "+
		"`highlander run` converts it, even while the other nodes are down", dir)
}

// checkLog reads the newest snapshot and the log entries after it, as a start of the node would, and returns the first
// error. The caller checks whether that error means a newer format. For a directory of release 0.1.0, it only inspects
// the log's segment files, because their entries cannot be read before the conversion.
func checkLog(dir string) error {
	log := filepath.Join(dir, "wal")
	if legacy.Found(dir) {
		_, err := wal.Inspect(log)
		return err
	}
	index, state, err := cluster.PeekSnapshot(dir)
	if err == nil && index > 0 {
		err = fsm.New(fsm.Options{}).Restore(io.NopCloser(bytes.NewReader(state)))
	}
	if err != nil {
		return err
	}
	return wal.Dump(log, index+1, 0, func(e wal.Entry) error {
		if e.Type != raft.LogCommand {
			return nil
		}
		kind, err := fsm.PeekKind(e.Data)
		if kind == fsm.KindCluster { // applying it to a scratch state machine detects an unsupported feature level
			fsm.New(fsm.Options{Fatal: func(fault error) { err = fault }}).Apply(&raft.Log{Index: e.Index, Data: e.Data})
		}
		return err
	})
}
