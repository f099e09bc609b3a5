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

// PathOf returns the path of a source, or "" if it has none.
func PathOf(source string) string {
	_, path, _ := strings.Cut(source, pathSeparator)
	return path
}

// isNamed reports whether a name in an operator's command refers to source. A server's name refers to all its paths.
func isNamed(source, name string) bool { return source == name || ServerOf(source) == name }

// SourcesNamed returns the sources that name refers to: all paths of a server, or a single path.
func (g *Group) SourcesNamed(name string) (names []string) {
	for i := range g.Sources {
		if isNamed(g.Sources[i].Name, name) {
			names = append(names, g.Sources[i].Name)
		}
	}
	return names
}

// Takeover returns the switchover in which the current server took over, skipping later ones that only changed its
// path. If the history does not reach back that far, it returns the oldest switchover.
func (g *Group) Takeover() (change PastSwitchover) {
	for _, change = range slices.Backward(g.History) {
		if ServerOf(change.From) != ServerOf(change.To) {
			break
		}
	}
	return change
}
