// Package docs has the part of the manual that a node serves. It is not for other programs.
package docs

import _ "embed"

// Runbook is runbook.md. A remote site may have no way out to read it elsewhere.
//
//go:embed runbook.md
var Runbook string
