package main

import (
	"testing"

	"github.com/highlander-io/highlander/api"
)

func TestFilterWithAnUnknownNameSaysSo(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = sampleDocument()
	a.answers["GET "+api.GapsPath] = api.GapList{Since: testNow}
	a.check(t, "gap list --group prod --destination lts", exitDone, "No gaps")
	a.check(t, "gap list --group prdo", exitFailed, `there is no group "prdo"`)
	a.check(t, "gap list --group prod --tenant team", exitFailed, `there is no group "prod" of tenant "team"`)
	a.check(t, "gap list --destination lst", exitFailed, `there is no destination "lst"`)
	a.check(t, "top --group prod", exitDone)
	a.check(t, "top --group prdo", exitFailed, `there is no group "prdo"`)
	a.check(t, "top --tenant team", exitFailed, `there is no tenant "team"`)
	a.check(t, "source list --tenant team", exitFailed, `there is no tenant "team"`)

	a.answers["GET "+api.GapsPath] = api.GapList{Since: testNow, Gaps: []api.Gap{{ID: 1, Group: "forgotten", Destination: "old"}}}
	a.check(t, "gap list --group forgotten --destination old", exitDone, "forgotten")
}
