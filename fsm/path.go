package fsm

import (
	"slices"
	"strings"
)

// A server may have one remote_write entry for each node. Each entry, called a path, is a separate source, because its
// queue splits the samples into different requests and may be hours behind. The name of such a source contains the
// server's name, which is the name that operators use in commands. A source without a path is its own server. Names
// with a path need Level7.

// pathSeparator is a control character, so it cannot occur in a name that a sender chooses.
const pathSeparator = "\x1f"

// JoinPath returns the name of the source that is one path of a server. A server that writes to every node has a path
// for each of these remote_write entries. If path is empty, the source is the server itself.
func JoinPath(server, path string) string {
	if path == "" {
		return server
	}
	return server + pathSeparator + path
}

// ServerOf returns the Prometheus server of a source: its name without the path, which tells several remote_write
// entries of one server apart.
func ServerOf(source string) string {
	server, _, _ := strings.Cut(source, pathSeparator)
	return server
}

// PathOf returns the path of a source, which tells several remote_write entries of one server apart, or "" if it has
// none.
func PathOf(source string) string {
	_, path, _ := strings.Cut(source, pathSeparator)
	return path
}

// isNamed reports whether a name in an operator's command refers to source. A server's name refers to all its paths,
// the sources that its remote_write entries make.
func isNamed(source, name string) bool { return source == name || ServerOf(source) == name }

// SourcesNamed returns the sources that name refers to: all paths (remote_write entries) of a server, or a single path.
func (g *Group) SourcesNamed(name string) (names []string) {
	for i := range g.Sources {
		if isNamed(g.Sources[i].Name, name) {
			names = append(names, g.Sources[i].Name)
		}
	}
	return names
}

// Takeover returns the switchover in which the current server took over from another server. It skips later switchovers
// between two paths (remote_write entries) of that server. If the history does not reach back that far, it returns the
// oldest switchover.
func (g *Group) Takeover() (change PastSwitchover) {
	for _, change = range slices.Backward(g.History) {
		if ServerOf(change.From) != ServerOf(change.To) {
			break
		}
	}
	return change
}
