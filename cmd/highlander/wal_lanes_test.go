package main

import (
	"encoding/json"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDumpShowsLanesAsTheyAreStored(t *testing.T) {
	group := fsm.GroupLane(fsm.GroupID{Tenant: "t", Name: "g"})
	dump := func(entry []byte, err error) string {
		t.Helper()
		expect.NoError(t, err)
		_, detail, err := describeCommand(entry)
		expect.NoError(t, err)
		return string(expect.Value(json.Marshal(detail)))
	}
	expect.Equal(t, "cursor",
		dump(fsm.Encode(&fsm.CursorMove{Destination: "d", To: 2, Lane: fsm.ReplayLane, Deferred: map[fsm.Lane]fsm.Backlog{group: {}}})),
		`{"destination":"d","from":0,"to":2,"apart":true,"tenant":"\u0001replay",`+
			`"deferred":{"t\u0000g":{"entries":0,"samples":0,"bytes":0}},"time":0}`)
	expect.Equal(t, "the empty tenant", dump(fsm.Encode(&fsm.CursorMove{Destination: "d", Lane: fsm.TenantLane("")})),
		`{"destination":"d","from":0,"to":0,"apart":true,"time":0}`)
	expect.Equal(t, "window", dump(fsm.Encode(&fsm.WindowProgress{Destination: "d", Lane: group, Window: fsm.Window{To: 1}})),
		`{"destination":"d","apart":true,"lane":"t\u0000g","after":0,"to":1,"sum":0,"done":null,"time":0}`)
}
