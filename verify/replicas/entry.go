package replicas

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/fetch"
)

// chooseEntry returns the entry of a server's remote_write that leads to the storage. --remote-write selects it by its
// name, its number or a part of its URL. Without that flag, a server's only entry is used. Among several, it looks for
// the entry that names a highlander group, source or path if a node is given, and for the entry with the storage's host
// otherwise. Entries that are paths of one another count as one. If the choice is unclear, the error lists all entries.
func chooseEntry(s *fetch.Server, o *Options) (*fetch.RemoteWrite, error) {
	entries := s.Config.RemoteWrite
	if len(entries) == 0 {
		return nil, fmt.Errorf("%s has no remote_write, so it sends nothing to compare: omit this server", s.Name())
	}
	isChosen := func(i int) bool { return entries[i].Name == o.RemoteWrite || strconv.Itoa(i+1) == o.RemoteWrite }
	areSameEntry := func(indexes []int) bool {
		return len(indexes) > 0 && !slices.ContainsFunc(indexes[1:], func(i int) bool { return !arePaths(entries[indexes[0]], entries[i]) })
	}
	switch {
	case o.RemoteWrite == "" && areSameEntry(indexesOf(len(entries), func(int) bool { return true })):
		return &entries[0], nil
	case o.RemoteWrite == "" && o.Node != nil:
		isChosen = func(i int) bool {
			return nameIn(&entries[i], "group")+nameIn(&entries[i], "source")+nameIn(&entries[i], "path") != ""
		}
	case o.RemoteWrite == "":
		isChosen = func(i int) bool { return hostOf(entries[i].URL) == hostOf(o.Storage.URL) }
	}
	chosen := indexesOf(len(entries), isChosen)
	if len(chosen) == 0 && o.RemoteWrite != "" {
		chosen = indexesOf(len(entries), func(i int) bool { return strings.Contains(entries[i].URL, o.RemoteWrite) })
	}
	if areSameEntry(chosen) {
		return &entries[chosen[0]], nil
	}
	var list strings.Builder
	for i, entry := range entries {
		fmt.Fprintf(&list, "\n  %d  %s", i+1, strings.TrimSpace(humanize.Name(entry.Name)+" "+humanize.Name(config.ShowURL(entry.URL))))
	}
	return nil, fmt.Errorf("which remote_write of %s leads to the storage? Set --remote-write to its name, its number or a "+
		"part of its URL:%s", s.Name(), list.String())
}

// arePaths reports whether two entries send the same samples to two nodes, that is, whether they differ only in name,
// host and the highlander_path parameter.
func arePaths(a, b fetch.RemoteWrite) bool {
	const parameter = "highlander_path"
	for _, entry := range []*fetch.RemoteWrite{&a, &b} {
		address, err := url.Parse(entry.URL)
		if err != nil || !address.Query().Has(parameter) {
			return false
		}
		query := address.Query()
		query.Del(parameter)
		entry.Name = ""
		entry.URL = address.Path + "?" + query.Encode()
	}
	shownA, errA := yaml.Marshal(a) // compiled expressions cannot be compared
	shownB, errB := yaml.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(shownA, shownB)
}

func indexesOf(count int, is func(i int) bool) (indexes []int) {
	for i := range count {
		if is(i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// hostOf returns the host and port of a URL, or address itself if it cannot be parsed.
func hostOf(address string) string {
	if parsed, err := (fetch.Endpoint{URL: address}).Parse(); err == nil {
		return parsed.Host
	}
	return address
}

// nameIn returns the value that an entry sets in its URL or headers for what, which is "group", "source" or "path".
func nameIn(entry *fetch.RemoteWrite, what string) string {
	inURL := ""
	if parsed, err := url.Parse(entry.URL); err == nil {
		inURL = parsed.Query().Get("highlander_" + what)
	}
	return cmp.Or(inURL, entry.Header("X-Highlander-"+what))
}
