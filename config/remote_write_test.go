package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func destinationWith(keys string) string {
	return "remote_write: [{name: a, url: 'http://x/write?db=prometheus', " + keys + "}]"
}

// Earlier releases ignore these keys, so they must not change the hash that a mixed cluster compares.
func TestKeysThatTurnSomethingOff(t *testing.T) {
	plain := validConfig(t, destinationWith(""))
	for keys, want := range map[string][4]bool{
		"":                               {true, true, true, true},
		"metadata_config: {}":            {true, true, true, true},
		"send_exemplars: false":          {false, true, true, true},
		"send_native_histograms: false":  {true, false, true, true},
		"metadata_config: {send: false}": {true, true, false, true},
		"follow_redirects: false":        {true, true, true, false},
	} {
		c := validConfig(t, destinationWith(keys))
		r := c.RemoteWrite[0]
		got := [4]bool{r.SendsExemplars(), r.SendsNativeHistograms(), r.SendsMetadata(), r.HTTP.FollowRedirects}
		expect.Equal(t, keys, got, want)
		expect.Equal(t, "hash with "+keys, c.Hash(), plain.Hash())
	}
	var literal config.RemoteWrite
	if !literal.SendsExemplars() || !literal.SendsNativeHistograms() || !literal.SendsMetadata() {
		t.Error("a destination that a program builds without the defaults loses data")
	}
}

func TestWhenFullOfADestinationReplacesThatOfTheStorage(t *testing.T) {
	for _, storage := range []string{config.Reject, config.DropOldest} {
		c := validConfig(t, "storage: {when_full: "+storage+"}\nremote_write:\n"+
			"- {name: keeps, url: http://a, when_full: reject}\n"+
			"- {name: drops, url: http://b, when_full: Drop-Oldest}\n"+
			"- {name: follows, url: http://c}\n")
		expect.Equal(t, "keeps", c.DropsOldest("keeps"), false)
		expect.Equal(t, "drops", c.DropsOldest("drops"), true)
		expect.Equal(t, "follows", c.DropsOldest("follows"), storage == config.DropOldest)
	}
	c := mustParse(t, destinationWith("when_full: maybe"))
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "when_full: expected reject or drop_oldest") {
		t.Errorf("got %v", err)
	}
}

func TestRoundRobinDNSIsNotIgnored(t *testing.T) {
	c, warnings, err := config.Parse([]byte(destinationWith("round_robin_dns: true")))
	expect.NoError(t, err)
	if len(warnings) > 0 || !c.RemoteWrite[0].RoundRobinDNS {
		t.Errorf("warnings %v, %+v", warnings, c.RemoteWrite[0])
	}
}

func TestAcceptsRepeats(t *testing.T) {
	plain := validConfig(t, destinationWith(""))
	for _, value := range []string{config.RepeatsAuto, config.RepeatsAccepted, config.RepeatsRefused} {
		c := validConfig(t, destinationWith("accepts_repeats: "+value))
		expect.Equal(t, "accepts_repeats", c.RemoteWrite[0].AcceptsRepeats, value)
		expect.Equal(t, "same hash with "+value, c.Hash() == plain.Hash(), value == config.RepeatsAuto)
	}
	c := mustParse(t, destinationWith("accepts_repeats: maybe"))
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "auto") {
		t.Errorf("got %v, want the allowed values", err)
	}
}

func TestOutOfOrderTimeWindow(t *testing.T) {
	plain := validConfig(t, destinationWith(""))
	expect.Equal(t, "unset", plain.RemoteWrite[0].OutOfOrderTimeWindow == nil, true)
	for _, value := range []string{"0s", "12h"} {
		c := validConfig(t, destinationWith("out_of_order_time_window: "+value))
		expect.Equal(t, "window", c.RemoteWrite[0].OutOfOrderTimeWindow.String(), value)
		expect.Equal(t, "same hash with "+value, c.Hash() == plain.Hash(), false)
	}
	for _, value := range []string{"-1h", "long", "600"} {
		_, _, err := config.Parse([]byte(destinationWith("out_of_order_time_window: " + value)))
		if err == nil || !strings.Contains(err.Error(), "out_of_order_time_window") {
			t.Errorf("%s: got %v, want an error that names the key", value, err)
		}
	}
}

func TestBandwidthAsPeopleBuyIt(t *testing.T) {
	parse := func(value string) (config.Config, error) {
		c, _, err := config.Parse([]byte("remote_write: [{name: a, url: 'http://x', queue_config: {max_bytes_per_second: " + value + "}}]"))
		return c, err
	}
	for value, want := range map[string]config.Bytes{
		"2Mbit": 250_000, "2Mbit/s": 250_000, "2 MBit/s": 250_000, "2Mbps": 250_000, "250kB/s": 250_000, "250000": 250_000,
		"1.5Mbit": 187_500, "512kbit": 64_000, "1MiB/s": config.MiB, "0": 0,
	} {
		expect.Equal(t, value, expect.Value(parse(value)).RemoteWrite[0].QueueConfig.MaxBytesPerSecond, want)
	}
	for _, value := range []string{"2Mb/s", "2Mb", "Mbit", "/s", "-2Mbit", "2Mbit/h"} {
		if _, err := parse(value); err == nil {
			t.Errorf("%s is accepted", value)
		}
	}
}

func TestFullBatchEndsOnlyAShortWait(t *testing.T) {
	for queue, want := range map[string]int{
		"{batch_send_deadline: 60s, max_samples_per_send: 2000}": 2000,
		"{batch_send_deadline: 2m, max_samples_per_send: 2000}":  0,
		"{batch_send_deadline: 60s}":                             0,
	} {
		c, _, err := config.Parse([]byte(destinationWith("queue_config: " + queue)))
		expect.NoError(t, err)
		expect.Equal(t, queue, c.RemoteWrite[0].QueueConfig.FullBatch(), want)
	}
}

func TestOnlyEntryNeedsNoName(t *testing.T) {
	const url = "http://x/write"
	byFile, byFlag := validConfig(t, "remote_write: [{url: '"+url+"'}]"), config.Default()
	byFlag.AddRemoteWrite(url, "--remote-write.url")
	expect.Equal(t, "name", byFile.RemoteWrite[0].Name, "remote-0")
	expect.Equal(t, "hash", byFile.Hash(), byFlag.Hash())
	expect.Equal(t, "a new URL blocks the backlog", byFile.RemoteWrite[0].Positional, false)

	byFile.AddRemoteWrite("http://y/write", "--remote-write.url")
	expect.Equal(t, "error with the flag too", fmt.Sprint(byFile.Validate()), "line 1: remote_write[0].name: this entry is "+
		"called remote-0, and so is the destination of --remote-write.url; remove the flag, or give the entry another name")
}
