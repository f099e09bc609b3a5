package api

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// QueryableDestinations returns the destinations that have a query URL. The one that verify.destination names is first,
// and the others follow in the order of the configuration.
func QueryableDestinations(c *config.Config) (names []string) {
	for i := range c.RemoteWrite {
		switch name := c.RemoteWrite[i].Name; {
		case c.VerifyOf(name).QueryURL == "":
		case name == c.Verify.Destination:
			names = slices.Insert(names, 0, name)
		default:
			names = append(names, name)
		}
	}
	return names
}

// QueryURLAdvice says how to give a destination a query URL.
func QueryURLAdvice(destination string) string {
	return fmt.Sprintf("%s has no query URL: add verify.query_url to its remote_write entry, or pass --query-url",
		humanize.Name(destination))
}
