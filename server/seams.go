//go:build seams

package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// A build for tests (go build -tags seams) reads the environment variable HIGHLANDER_SEAMS. It is a list of these names, separated by
// commas:
//
//	stock-stores   take snapshots and compact the log as hashicorp/raft does by itself
//	any-identity   accept connections of Raft that are meant for another node
//	clock=FILE     set the wall clock ahead by the whole number of seconds in FILE, which may change at any time
//	next-level     be a later version, which supports one more feature level and writes its new entries
//	stuck-task     run a task as the leader that never returns
const seamsVariable = "HIGHLANDER_SEAMS"

func init() { equip = readSeamsFromEnvironment }

func readSeamsFromEnvironment(o *Options) error {
	text := os.Getenv(seamsVariable)
	o.Logger.Warn("this is a build for tests", "seams", text)
	if text == "" {
		return nil
	}
	for seam := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(seam, "=")
		switch name {
		case "stock-stores":
			o.seams.cluster = append(o.seams.cluster, (*cluster.Options).StockStores)
		case "any-identity":
			o.seams.cluster = append(o.seams.cluster, (*cluster.Options).AnyIdentity)
		case "clock":
			if err := checkWallClockSteps(); err != nil {
				return err
			}
			o.Now = steppedClock(value)
		case "next-level":
			fsm.SupportNextLevel()
			o.seams.lead = writeEntriesOfNextLevel
		case "stuck-task":
			o.seams.lead = func(context.Context, *Server) error { select {} }
		default:
			return fmt.Errorf("%s: unknown seam %q", seamsVariable, seam)
		}
	}
	return nil
}

// writeEntriesOfNextLevel writes entries of the next feature level as soon as all nodes have agreed on that level, and not before.
func writeEntriesOfNextLevel(ctx context.Context, s *Server) error {
	for range periodic.Ticks(ctx, upkeepInterval) {
		if s.state.FeatureLevel() < fsm.FeatureLevel {
			continue
		}
		if _, _, err := s.node.Propose(fsm.EncodeFuture(s.options.Now()), upkeepInterval).Wait(ctx); err != nil {
			s.logger.Warn("the test of upgrades could not write its entry in a newer format", "err", err)
		}
	}
	return nil
}

// steppedClock returns a clock that is ahead of the machine's clock by the seconds in a file.
func steppedClock(file string) func() time.Time {
	return func() time.Time {
		text, err := os.ReadFile(file)
		if errors.Is(err, os.ErrNotExist) {
			return time.Now()
		}
		seconds, err := strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			panic("BUG: " + file + ": " + err.Error())
		}
		return stepWallClock(time.Now(), seconds)
	}
}

// stepWallClock moves the wall part of a time and leaves the monotonic part alone. The same happens when somebody sets the machine's clock.
// Add would move both parts, and would hide durations that are wrongly measured by the wall clock.
func stepWallClock(t time.Time, seconds int) time.Time {
	wall := (*uint64)(unsafe.Pointer(&t)) // bits of time.Time: 1 for "has a monotonic part", 33 for seconds, 30 for nanoseconds
	*wall += uint64(seconds) << 30
	return t
}

// checkWallClockSteps returns an error if this version of Go stores times in another way than stepWallClock assumes.
func checkWallClockSteps() error {
	now := time.Now()
	for _, seconds := range []int{3600, -3600} {
		then := stepWallClock(now, seconds)
		if then.Sub(now) != 0 || then.Round(0).Sub(now.Round(0)) != time.Duration(seconds)*time.Second {
			return errors.New("BUG: the wall clock of this version of Go cannot be stepped like this")
		}
	}
	return nil
}
