package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/verify"
)

// namesNode says whether a flag or its variable names a node. A node that merely runs on this machine may have nothing to
// do with the path that is to be judged.
func (c *invocation) namesNode() bool {
	return slices.ContainsFunc([]string{"url", "admin.socket", "storage.path", "config.file", "destination"}, func(flag string) bool {
		return c.flagValue(flag) != ""
	})
}

// readNode chooses the destination, and returns what the node does to samples on their way there.
func (r *comparison) readNode() (*verify.Node, error) {
	doc, err := r.readReplicatedState()
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range doc.Destinations {
		names = append(names, doc.Destinations[i].Name)
	}
	switch r.destination = r.flagValue("destination"); {
	case len(names) == 0:
		return nil, errors.New("the node has no destination")
	case r.destination == "" && len(names) == 1:
		r.destination = names[0]
	case !slices.Contains(names, r.destination):
		return nil, fmt.Errorf("which destination writes to the storage? Give --destination one of %s", text.Names(names))
	}
	node := r.nodeClient()
	if r.lacksRules = node.IsWeb(); r.lacksRules {
		return verify.DefaultNode(r.destination), nil
	}
	var inForce api.ConfigInForce
	if err := node.get("/v1/config", &inForce); err != nil {
		return nil, err
	}
	return verify.ParseNode(inForce.YAML, r.destination)
}

// scopeOf asks the node, if there is one, what is on its way. That must come before the storage is read: what is
// delivered in between is then in the backlog or in the storage.
func (r *comparison) scopeOf(period compare.Period, activity string) (verify.Scope, error) {
	scope := verify.Scope{Period: period, Progress: r.progressPrinter(activity)}
	if r.destination == "" {
		return scope, nil
	}
	doc, err := r.readReplicatedState()
	now := r.now()
	scope.Backlog = func(tenant, group string) []compare.Period {
		return verify.BacklogOf(&doc, r.destination, tenant, group, now)
	}
	return scope, err
}
