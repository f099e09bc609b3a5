package api

// These routes concern one process, so they are served on its admin socket, and not to other nodes.
const (
	ReloadPath  = "/v1/config/reload"
	MetricsPath = "/v1/metrics"
)

// Reload is the result of a successful reload of the configuration file.
type Reload struct {
	File         string   `json:"file"`
	Warnings     []string `json:"warnings,omitempty"`
	NeedsRestart []string `json:"needs_restart,omitempty"` // keys whose new values are not in effect yet
	// Changed is true if the reload has changed a setting that is in effect. Nodes up to 1.12.0 omit it.
	Changed *bool `json:"changed,omitempty"`
}
