// Package docs has the manual that a node serves. It is not for other programs.
package docs

import "embed"

// Manual has the pages, and the alerting rules to which they link. They are often needed while a site's link is down.
//
//go:embed *.md */*.md alerts.yml
var Manual embed.FS
