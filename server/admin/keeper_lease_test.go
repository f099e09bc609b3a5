package admin_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/admin"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLeaseLastsWhileItsHolderLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, prod := fsm.New(fsm.Options{}), fsm.GroupID{Name: "prod"}
		apply := func(entry []byte) error {
			err, _ := state.Apply(&raft.Log{Index: state.Applied() + 1, Data: entry}).(error)
			return err
		}
		expect.NoError(t, apply(expect.Value(fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel}))))
		k := &admin.LeaseKeeper{Holders: state.Leases, Now: time.Now}
		k.Commit = func(_ context.Context, op *fsm.LeaseOp) error { return apply(expect.Value(fsm.Encode(op))) }
		go func() { _ = k.RunOnLeader(t.Context()) }()
		write := func(run string, claimsLease bool) error {
			return k.Admit(prod, run, claimsLease, func() error { return nil })
		}

		expect.NoError(t, write("older", false))
		expect.NoError(t, k.Take(t.Context(), "first", []fsm.GroupID{prod}))
		for range 10 {
			time.Sleep(api.LeaseTerm / 2)
			k.Renew("first")
		}
		expect.NoError(t, write("first", true))
		expect.Error(t, write("older", false), admin.ErrNotHeld, "run it again")
		expect.Error(t, k.Take(t.Context(), "second", []fsm.GroupID{prod}), fsm.ErrInUse, "another refill")

		time.Sleep(api.LeaseTerm + 2*time.Second)
		expect.Error(t, write("first", true), admin.ErrNotHeld, "run it again")
		expect.NoError(t, k.Take(t.Context(), "second", []fsm.GroupID{prod}))
	})
}
