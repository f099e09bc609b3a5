package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
)

// A filter with a typo matches nothing, which would look like "all is well". So commands check the names in their
// filters.

// checkGroupFilter returns an error if the cluster has no group (HA pair) with this tenant and name. Otherwise a filter
// with a typo would match nothing, and look like "all is well". A nil tenant or name matches any.
func checkGroupFilter(doc *api.Document, tenant, name *string) error {
	if doc.GroupsLeftOut > 0 { // the group may be one of these
		return nil
	}
	matches := func(want *string, value string) bool { return want == nil || *want == value }
	for i := range doc.Groups {
		if matches(tenant, doc.Groups[i].Tenant) && matches(name, doc.Groups[i].Name) {
			return nil
		}
	}
	var unknown []string
	if name != nil {
		unknown = append(unknown, fmt.Sprintf("group %q", *name))
	}
	if tenant != nil && (*tenant != "" || name == nil) {
		unknown = append(unknown, fmt.Sprintf("tenant %q", *tenant))
	}
	if len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf("there is no %s: `highlander source list` shows the groups and their tenants", strings.Join(unknown, " of "))
}

// checkGroupFlags returns an error if --tenant and --group match no group (HA pair) of the cluster, so that a typo does
// not pass as an empty result. It asks the node only if one of the flags is set.
func (c *invocation) checkGroupFlags() error {
	valueOf := func(flag string) *string {
		if !c.IsSet(flag) {
			return nil
		}
		return new(c.String(flag))
	}
	if !c.IsSet("tenant") && !c.IsSet("group") {
		return nil
	}
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	return checkGroupFilter(&doc, valueOf("tenant"), valueOf("group"))
}

// checkGapFilter returns an error if the filter names a group or destination that appears neither in the cluster nor in
// a gap (a period of missing samples), so that a typo does not pass as "no gaps". A gap can outlive its group or
// destination.
func (c *invocation) checkGapFilter(filter api.GapChange, gaps []api.Gap) error {
	if filter.Group == "" && filter.Destination == "" {
		return nil
	}
	doc, err := c.readReplicatedState()
	if err != nil {
		return err
	}
	isOfGroup := func(g api.Gap) bool { return g.Tenant == filter.Tenant && g.Group == filter.Group }
	if filter.Group != "" && !slices.ContainsFunc(gaps, isOfGroup) {
		if err := checkGroupFilter(&doc, &filter.Tenant, &filter.Group); err != nil {
			return err
		}
	}
	hasGap := slices.ContainsFunc(gaps, func(g api.Gap) bool { return g.Destination == filter.Destination })
	exists := slices.ContainsFunc(doc.Destinations, func(d api.DestinationStatus) bool { return d.Name == filter.Destination })
	if filter.Destination == "" || hasGap || exists {
		return nil
	}
	return fmt.Errorf("there is no destination %q: `highlander destination list` shows the destinations", filter.Destination)
}
