package main

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDumpMasksTheKeyOfADestination(t *testing.T) {
	op := &fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts", URL: "http://lts/9f86d081884c7d659a2feaa0c55ad015"}
	_, detail, err := describeCommand(expect.Value(fsm.Encode(op)))
	expect.NoError(t, err)
	expect.Equal(t, "the key is masked", strings.HasPrefix(detail.(*fsm.DestinationOp).URL, "http://lts/xxxxx"), true)
}

func TestDumpMasksTheKeyOfAConfiguredDestination(t *testing.T) {
	op := &fsm.Configure{Destinations: []fsm.Configured{{Name: "lts", URL: "http://lts/9f86d081884c7d659a2feaa0c55ad015"}}}
	_, detail, err := describeCommand(expect.Value(fsm.Encode(op)))
	expect.NoError(t, err)
	expect.Equal(t, "the key is masked", strings.HasPrefix(detail.(*fsm.Configure).Destinations[0].URL, "http://lts/xxxxx"), true)
}
