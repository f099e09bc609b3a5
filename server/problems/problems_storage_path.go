package problems

import (
	"fmt"

	"github.com/highlander-io/highlander/api"
)

// findStoragePathOverridden reports a node that does not use the data directory that its configuration file names.
func findStoragePathOverridden(l *Observation, report func(api.Problem)) {
	if l.OverriddenPath == "" {
		return
	}
	used := l.Config.Storage.Path
	report(api.Problem{
		Subject: l.Self,
		Text:    fmt.Sprintf("%s keeps its data in %s, but its configuration file names %s", l.Self, used, l.OverriddenPath),
		Detail:  "--storage.path or HIGHLANDER_STORAGE_PATH overrides the file. The systemd unit sets that flag.",
		Action: fmt.Sprintf("Remove storage.path from %s, and reload. To use another disk, stop the node, "+
			"copy its data to that disk, and mount the disk at %s.", l.ConfigFile, used),
	})
}
