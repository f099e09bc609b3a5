package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// decodeLane returns the lane of a cursor command with this key and flag, and checks that the command keeps its bytes.
func decodeLane(t *testing.T, key string, apart byte) fsm.Lane {
	t.Helper()
	entry := fmt.Sprintf("\x01\x05\x03lts%c%s\x00\x00\x00\x00\x00\x00\x00%c\x00\x00\x00", len(key), key, apart)
	_, command, err := fsm.Decode([]byte(entry))
	expect.NoError(t, err)
	expect.Equal(t, "bytes", string(expect.Value(fsm.Encode(command))), entry)
	return command.(*fsm.CursorMove).Lane
}

func TestLanesKeepTheirStoredKeysAndOrder(t *testing.T) {
	lanes := []struct {
		key  string
		lane fsm.Lane
	}{
		{"", fsm.TenantLane("")},
		{"\x00", fsm.GroupLane(fsm.GroupID{})},
		{"\x00g", fsm.GroupLane(fsm.GroupID{Name: "g"})},
		{"\x01late", fsm.LateLane},
		{"\x01overtaken 00000000000000000009", fsm.OvertakenLane(9)},
		{"\x01overtaken 00000000000000000010", fsm.OvertakenLane(10)},
		{"\x01replay", fsm.ReplayLane},
		{"t", fsm.TenantLane("t")},
		{"t\x00z", fsm.GroupLane(fsm.GroupID{Tenant: "t", Name: "z"})},
		{"ta", fsm.TenantLane("ta")},
	}
	previous := decodeLane(t, "", 0)
	expect.Equal(t, "without the flag", previous, fsm.Lane{})
	for _, tt := range lanes {
		expect.Equal(t, fmt.Sprintf("lane of %q", tt.key), decodeLane(t, tt.key, 1), tt.lane)
		expect.Equal(t, fmt.Sprintf("order of %q", tt.key), previous.Compare(tt.lane), -1)
		previous = tt.lane
	}
	expect.Equal(t, "a key without the flag", decodeLane(t, "t", 0).IsCommon(), true)
	unpadded := decodeLane(t, "\x01overtaken 9", 1)
	expect.Equal(t, "an unpadded index names the same part", unpadded == fsm.OvertakenLane(9), false)
	expect.Equal(t, "order of an unpadded index", unpadded.Compare(fsm.OvertakenLane(10)), 1)
}

func TestGroupWithLongNamesCannotGetALane(t *testing.T) {
	id := fsm.GroupID{Tenant: strings.Repeat("t", fsm.NameBytesMax-2), Name: "g"}
	expect.Equal(t, "the longest key fits", fsm.GroupLane(id).Fits(), true)
	id.Name += "g"
	expect.Equal(t, "a longer one fits", fsm.GroupLane(id).Fits(), false)
}

func TestWhichLanesOweABatch(t *testing.T) {
	team, edge := fsm.GroupID{Tenant: "team", Name: "g"}, fsm.GroupID{Name: "edge"}
	ofTeam, ofEdge, overtaken := fsm.TenantLane("team"), fsm.GroupLane(edge), fsm.OvertakenLane(30)
	d := fsm.Destination{
		Name: "lts", Cursor: 90,
		Tenants: map[fsm.Lane]fsm.TenantCursor{
			ofTeam: {Cursor: 60}, ofEdge: {Cursor: 70}, overtaken: {Cursor: 20}, fsm.LateLane: {Cursor: 55}, fsm.ReplayLane: {Cursor: 40},
		},
		Replay: fsm.Replay{To: 80, Except: map[fsm.Lane]uint64{ofTeam: 50, fsm.LateLane: 52}},
	}
	late := &fsm.LateBatch{}
	for name, tt := range map[string]struct {
		group fsm.GroupID
		index uint64
		late  *fsm.LateBatch
		want  []fsm.Lane
	}{
		"above the main cursor":              {team, 91, nil, []fsm.Lane{{}}},
		"delivered":                          {prod, 90, nil, nil},
		"the end of an overtaken part":       {prod, 30, nil, []fsm.Lane{overtaken}},
		"after an overtaken part":            {prod, 31, nil, nil},
		"within the replay":                  {team, 50, nil, []fsm.Lane{fsm.ReplayLane}},
		"delivered since the replay started": {team, 60, nil, nil},
		"a tenant's lane":                    {team, 61, nil, []fsm.Lane{ofTeam}},
		"a group's lane, and the replay":     {edge, 71, nil, []fsm.Lane{ofEdge, fsm.ReplayLane}},
		"late, and replayed":                 {prod, 52, late, []fsm.Lane{fsm.ReplayLane}},
		"late, and waiting":                  {edge, 75, late, []fsm.Lane{fsm.LateLane}},
		"late, above the main cursor":        {prod, 91, late, []fsm.Lane{fsm.LateLane}},
		"late, for another destination":      {prod, 91, &fsm.LateBatch{Destination: "other"}, nil},
	} {
		if got := d.Debts().LanesOwing(tt.group, tt.index, tt.late); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}
