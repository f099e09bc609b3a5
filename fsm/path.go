package fsm

import (
	"slices"
	"strings"
)

// A server may have one remote_write entry for each node. Each such path is a source of its own, because its queue cuts the
// samples into other requests and may be hours behind. Its name has that of its server, which is what an operator's
// commands name. A source without a path is its own server. Names with a path need Level7.

// pathSeparator is a control character, which no name that a sender gives can have.
const pathSeparator = "\x1f"

// JoinPath returns the name of the source that is one path of a server. The path may be empty.
func JoinPath(server, path string) string {
	if path == "" {
		return server
	}
	return server + pathSeparator + path
}

// ServerOf returns the server of a source.
func ServerOf(source string) string {
	server, _, _ := strings.Cut(source, pathSeparator)
	return server
}

// PathOf returns the path of a source, or nothing if it has none.
func PathOf(source string) string {
	_, path, _ := strings.Cut(source, pathSeparator)
	return path
}

// isNamed says whether a name in an operator's command means a source: that of a server means all its paths.
func isNamed(source, name string) bool { return source == name || ServerOf(source) == name }

// SourcesNamed returns the names of the sources that an operator means by the name of a server, or of one path.
func (g *Group) SourcesNamed(name string) (names []string) {
	for i := range g.Sources {
		if isNamed(g.Sources[i].Name, name) {
			names = append(names, g.Sources[i].Name)
		}
	}
	return names
}

// Takeover returns the switchover with which the current server took over; later ones have only changed its path. If the
// history does not reach back so far, it returns the oldest one.
func (g *Group) Takeover() (change PastSwitchover) {
	for _, change = range slices.Backward(g.History) {
		if ServerOf(change.From) != ServerOf(change.To) {
			break
		}
	}
	return change
}
