// Package bundle collects the support bundle of a node: one archive with what a bug report needs. It uses only routes
// that work without a leader, and none that returns samples, such as those of dead letters.
package bundle

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
	"github.com/highlander-io/highlander/config"
)

const (
	// requestTimeout is short, because a bundle is often collected from a node that hangs.
	requestTimeout = 15 * time.Second

	configFile  = "config.yml"
	missingFile = "not-collected.txt"
)

// File is one file of a bundle. If Err is set, the bundle lists the error instead.
type File struct {
	Name    string
	Content []byte
	Err     error
}

// Bundle is a list of files without secrets.
type Bundle struct{ files []File }

// Collect asks a node for its files, which takes a few seconds, and adds the local ones.
func Collect(ctx context.Context, node *apiclient.Client, local ...File) Bundle {
	c := &collector{node: node, files: local}
	var requests sync.WaitGroup
	for name, route := range map[string]string{
		"metrics.txt":    api.MetricsPath,
		"gaps.json":      api.GapsPath,
		"history.json":   "/v1/history",
		"goroutines.txt": "/debug/pprof/goroutine?debug=2",
		"leaks.txt":      "/debug/pprof/goroutineleak?debug=1",
		"heap.pprof":     "/debug/pprof/heap",
		"cpu.pprof":      "/debug/pprof/profile?seconds=5",
	} {
		requests.Go(func() { c.add(c.fetch(ctx, name, route)) })
	}
	requests.Go(func() { c.addConfig(ctx) })
	requests.Go(func() { c.addStatus(ctx) })
	requests.Wait()
	slices.SortFunc(c.files, func(a, b File) int { return strings.Compare(a.Name, b.Name) })
	mask(c.files)
	return Bundle{c.files}
}

type collector struct {
	node *apiclient.Client

	mu    sync.Mutex
	files []File
}

func (c *collector) add(f File) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files = append(c.files, f)
}

func (c *collector) fetch(ctx context.Context, name, route string) File {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	content, err := c.node.Fetch(ctx, apiclient.Request{Path: route})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("the node did not respond within %s", requestTimeout)
	}
	return File{name, content, err}
}

func (c *collector) addConfig(ctx context.Context) {
	f := c.fetch(ctx, configFile, "/v1/config")
	if f.Err == nil {
		var config api.ConfigInForce
		f.Err = json.Unmarshal(f.Content, &config)
		f.Content = []byte(config.YAML)
	}
	c.add(f)
}

// addStatus adds the status, and the history of each destination in it.
func (c *collector) addStatus(ctx context.Context) {
	f := c.fetch(ctx, "status.json", "/v1/status")
	c.add(f)
	var status api.Document
	if json.Unmarshal(f.Content, &status) != nil || !status.HasReplicatedState() {
		c.add(File{Name: "destinations/", Err: errors.New("the node has not reported its destinations")})
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for i := range status.Destinations {
		name := url.QueryEscape(status.Destinations[i].Name)
		c.add(c.fetch(ctx, "destinations/"+name+".json", "/v1/destination/history?name="+name))
	}
}

// Names returns the names of the files that were collected.
func (b Bundle) Names() (names []string) {
	for _, f := range b.files {
		if f.Err == nil {
			names = append(names, f.Name)
		}
	}
	return names
}

// Missing returns one line for each reason why files were not collected.
func (b Bundle) Missing() []string {
	byReason := map[string][]string{}
	for _, f := range b.files {
		if f.Err != nil {
			byReason[f.Err.Error()] = append(byReason[f.Err.Error()], f.Name)
		}
	}
	lines := []string{}
	for reason, names := range byReason {
		lines = append(lines, strings.Join(names, ", ")+": "+reason)
	}
	slices.Sort(lines)
	return lines
}

// Write writes the bundle as a gzipped tar archive, with all files below dir.
func (b Bundle) Write(w io.Writer, dir string, now time.Time) error {
	files := slices.DeleteFunc(slices.Clone(b.files), func(f File) bool { return f.Err != nil })
	if missing := b.Missing(); len(missing) > 0 {
		files = append(files, File{Name: missingFile, Content: []byte(strings.Join(missing, "\n") + "\n")})
	}
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, f := range files {
		header := tar.Header{Name: path.Join(dir, f.Name), Mode: 0o644, Size: int64(len(f.Content)), ModTime: now}
		if err := archive.WriteHeader(&header); err != nil {
			return err
		}
		if _, err := archive.Write(f.Content); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}

// A node masks what it knows to be a secret. A bundle may be published, so it also masks what only might be one: all
// URL parameters, path segments that look like keys, and the identifiers of an AWS account.

var (
	urlPattern = regexp.MustCompile(`([a-z][a-z0-9]*://)([^\s"\\/?]*@)?([^\s"\\/?]*)([^\s"\\?]*)(\?(?:[^\s"\\]|\\u0026)*)?`)
	// JSON has \u0026 for the & between two parameters.
	parameterPattern = regexp.MustCompile(`(\?|&|\\u0026)([^=&\\]*=)?([^&\\]*)`)
	awsPattern       = regexp.MustCompile(`(?m)^( *(?:access_key|external_id|role_arn): )(.+)$`)
	// The arguments in a stack trace are raw memory.
	argumentsPattern = regexp.MustCompile(`(?m)\([^()\n]*0x[^()\n]*\)$`)
)

// keyBytesMin is the length from which a text with a digit is assumed to be a generated key.
const keyBytesMin = 16

// mask removes possible secrets from the text files.
func mask(files []File) {
	m := masker{keys: map[string]bool{}}
	for i := range files {
		if f := &files[i]; isText(f) {
			f.Content = []byte(m.maskText(string(f.Content)))
		}
	}
	var pairs []string // a storage's error may repeat a key outside its URL
	for key := range m.keys {
		pairs = append(pairs, key, config.URLMask)
	}
	keys := strings.NewReplacer(pairs...)
	for i := range files {
		if f := &files[i]; isText(f) {
			f.Content = []byte(keys.Replace(string(f.Content)))
		}
	}
}

func isText(f *File) bool { return !strings.HasSuffix(f.Name, ".pprof") }

// masker remembers the keys that it has masked.
type masker struct{ keys map[string]bool }

func (m masker) hide(value string) string {
	if looksLikeKey(value) {
		m.keys[value] = true
	}
	return config.URLMask
}

func looksLikeKey(s string) bool {
	return len(s) >= keyBytesMin && strings.ContainsAny(s, "0123456789")
}

func (m masker) maskText(text string) string {
	text = argumentsPattern.ReplaceAllString(text, "(...)")
	text = awsPattern.ReplaceAllStringFunc(text, func(line string) string {
		parts := awsPattern.FindStringSubmatch(line)
		return parts[1] + m.hide(parts[2])
	})
	return urlPattern.ReplaceAllStringFunc(text, m.maskURL)
}

func (m masker) maskURL(url string) string {
	parts := urlPattern.FindStringSubmatch(url)
	scheme, user, host, segments, query := parts[1], parts[2], parts[3], strings.Split(parts[4], "/"), parts[5]
	if user != "" {
		user = config.URLMask + "@"
	}
	for i, segment := range segments {
		if looksLikeKey(segment) {
			segments[i] = m.hide(segment)
		}
	}
	return scheme + user + host + strings.Join(segments, "/") + parameterPattern.ReplaceAllStringFunc(query, m.maskParameter)
}

func (m masker) maskParameter(parameter string) string {
	parts := parameterPattern.FindStringSubmatch(parameter)
	separator, name, value := parts[1], parts[2], parts[3]
	if strings.HasPrefix(name, "highlander_") {
		return parameter
	}
	return separator + name + m.hide(value)
}
