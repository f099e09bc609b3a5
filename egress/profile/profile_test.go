package profile_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// egress/testdata/allowed.golden has the other answers of Decide.
func TestWhoRespondsIsAskedBeforeCustomBucketsAreSent(t *testing.T) {
	const yes, no = profile.Yes, profile.No
	for name, tt := range map[string]struct {
		protocol wire.Protocol
		shown    profile.Shown
		want     profile.CustomBuckets
	}{
		"no response yet":                {wire.V1, profile.Shown{}, profile.AskForHeader},
		"no header":                      {wire.V1, profile.Shown{NamesHost: no}, profile.AskForHandshake},
		"neither header nor handshake":   {wire.V1, profile.Shown{NamesHost: no, ShakesHands: no}, profile.Keep},
		"the header":                     {wire.V1, profile.Shown{NamesHost: yes}, profile.ConvertForHeader},
		"a proxy hides the header":       {wire.V1, profile.Shown{NamesHost: no, ShakesHands: yes}, profile.ConvertForHandshake},
		"the header, and 2.0":            {wire.V2, profile.Shown{NamesHost: yes}, profile.AskForHandshake},
		"vmauth before a reader of 2.0":  {wire.V2, profile.Shown{NamesHost: yes, ShakesHands: no}, profile.Keep},
		"the header, and 2.0 is refused": {wire.V2, profile.Shown{NamesHost: yes, RefusesV2: true}, profile.ConvertForHeader},
	} {
		expect.Equal(t, name, profile.Decide(profile.Declared{Protocol: tt.protocol}, tt.shown).CustomBuckets, tt.want)
	}
}

func TestHandshakeFollowsAFailedRequestForTheHeader(t *testing.T) {
	expect.Equal(t, "it is asked", profile.Decide(profile.Declared{Protocol: wire.V1}, profile.Shown{}).MayAskHandshake, true)
}

func TestResultOfARepeatExpires(t *testing.T) {
	for result, lasts := range map[profile.Fact]time.Duration{
		profile.Yes: time.Hour, profile.No: 5 * time.Minute, profile.Unknown: 30 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			p := profile.New(profile.Declared{})
			untested := p.RepeatsOf("t")
			p.RecordRepeat("t", time.Minute, result)
			time.Sleep(lasts)
			expect.Equal(t, "it is untested while the result holds", p.RepeatsOf("t") == untested, false)
			time.Sleep(time.Second)
			expect.Equal(t, "afterwards", p.RepeatsOf("t"), untested)
		})
	}
}

func TestContradictionAppliesToAllTenantsOfADatabase(t *testing.T) {
	for _, isOneDatabase := range []bool{false, true} {
		p := profile.New(profile.Declared{Window: time.Hour, IsOneDatabase: isOneDatabase})
		p.RecordContradiction(profile.Contradiction{Tenant: "a"})
		expect.Equal(t, "the window of another tenant is trusted", p.RepeatsOf("b").TrustsWindow, !isOneDatabase)
		p.RecordWindowFixed("a")
		expect.Equal(t, "after a fix", p.RepeatsOf("a").TrustsWindow, true)
	}
}
