package doctor

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
)

// checkConfig reads the configuration and checks it without the network. It checks the file, completed by the running
// node's flags, or else the configuration that the node reports. The later checks use the result, d.config.
func (d *doctor) checkConfig() {
	var err error
	var warnings, more []config.Warning
	running, _, errRunning := config.Parse([]byte(d.in.Config.InForce.YAML)) // the operator has not written this text, so its warnings are left out
	if d.in.Config.LoadFile == nil {
		d.config, err = running, errRunning
	} else if d.config, warnings, err = d.in.Config.LoadFile(); err == nil {
		d.addFlagsOfNode(&running)
	}
	if err == nil {
		more, err = d.config.Check(d.in.Now)
	}
	for _, w := range append(warnings, more...) {
		d.addFinding(api.Warning, w.String(), "")
	}
	if err == nil {
		d.addFinding(Fine, "the configuration is valid: "+d.config.Summary(), "")
		return
	}
	for text := range strings.SplitSeq(err.Error(), "\n") {
		d.addFinding(api.Critical, text, "")
	}
}

// addFlagsOfNode adds the settings that the running node gets from flags, and that a file often omits: its own address,
// its role, its web configuration and some destinations.
func (d *doctor) addFlagsOfNode(running *config.Config) {
	d.config.Cluster.AdvertiseAddress = cmp.Or(d.config.Cluster.AdvertiseAddress, running.Cluster.AdvertiseAddress)
	if running.Node.Witness {
		d.config.Node.Witness = true
		if len(d.config.Cluster.Join) == 0 { // a witness is invalid without it
			d.config.Cluster.Join = running.Cluster.Join
		}
	}
	if filepath.IsAbs(running.Web.ConfigFile) { // a relative path depends on the node's working directory
		d.config.Web.ConfigFile = cmp.Or(d.config.Web.ConfigFile, running.Web.ConfigFile)
	}
	for _, r := range running.RemoteWrite {
		isSame := func(other config.RemoteWrite) bool { return other.Name == r.Name }
		if slices.Contains(d.byFlags, r.Name) && !slices.ContainsFunc(d.config.RemoteWrite, isSame) {
			d.config.RemoteWrite = append(d.config.RemoteWrite, r)
		}
	}
}
