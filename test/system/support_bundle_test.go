package system

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// unpackBundle returns the files of an archive by their names, with the profiles decompressed.
func unpackBundle(t *testing.T, archive string) map[string]string {
	files := map[string]string{}
	reader := tar.NewReader(expect.Value(gzip.NewReader(strings.NewReader(archive))))
	for header, err := reader.Next(); !errors.Is(err, io.EOF); header, err = reader.Next() {
		expect.NoError(t, err)
		_, name, _ := strings.Cut(header.Name, "/")
		var content io.Reader = reader
		if filepath.Ext(name) == ".pprof" {
			content = expect.Value(gzip.NewReader(reader))
		}
		files[name] = string(expect.Value(io.ReadAll(content)))
		expect.Equal(t, name+" is well-formed", filepath.Ext(name) != ".json" || json.Valid([]byte(files[name])), true)
	}
	return files
}

// Each secret contains HUSH. Texts with LOCAL may be shown on the node, but not in a support bundle. ECHO is
// a server whose errors repeat the request.
const destinationsWithSecrets = `
- {name: url, url: "http://user:HUSH-in-url@ECHO/LOCAL0123456789abcdef/KEY/push?code=LOCAL-0123456789-code&id=KEY&token=HUSH-token&highlander_group=east"}
- {name: token, url: "http://HUSH-as-user@ECHO/push"}
- {name: basic, url: "http://ECHO/push", basic_auth: {username: user, password: HUSH-password}}
- {name: file, url: "http://ECHO/push", authorization: {credentials_file: FILE}}
- {name: bearer, url: "http://ECHO/push", bearer_token: HUSH-bearer}
- name: headers
  url: http://ECHO/push
  headers: {X-Key: HUSH-header}
  http_headers: {X-Other: {values: [HUSH-value], secrets: [HUSH-secret], files: [FILE]}}
- name: oauth2
  url: http://ECHO/push
  oauth2:
    client_id: id
    client_secret: HUSH-client
    token_url: http://ECHO/token?code=LOCAL-code
    endpoint_params: {assertion: HUSH-parameter}
    proxy_url: http://HUSH-proxy-user@ECHO
- name: proxy
  url: http://ECHO/push
  proxy_url: http://user:HUSH-proxy@ECHO
  proxy_connect_header: {X-Proxy: [HUSH-connect]}
- {name: aws, url: "http://ECHO/push", sigv4: {region: eu-west-1, access_key: LOCAL0123456789ABCDEF, secret_key: HUSH-aws}}
`

// commandRow matches a command in the manual's table, with its required arguments and its flags.
var commandRow = regexp.MustCompile("(?m)^\\| `([a-z -]+)([^`\\[]*)[^`]*` \\|(.*)")

// runEveryCommand returns what each command prints for a node with the destination "url", as text and as JSON.
func runEveryCommand(t *testing.T, n *harness.Node) map[string]string {
	// These do not read a node, or are covered by the caller.
	omitted := []string{"run", "cluster init", "cluster join", "tls ca", "tls node", "support-bundle", "config default",
		"completion", "man", "version"}
	arguments := strings.NewReplacer(`NAME\|UUID`, "n2", "NAME...", "url", "NAME", "url", "GROUP", "default", "SOURCE", "a",
		"N", "1", "ID", "1", "FILE", n.ConfigFile())
	outputs := map[string]string{}
	for _, row := range commandRow.FindAllStringSubmatch(string(expect.Value(os.ReadFile("../../docs/commands.md"))), -1) {
		name := strings.TrimSpace(row[1])
		if slices.Contains(omitted, name) || strings.HasPrefix(name, "-") {
			continue
		}
		words := strings.Fields(name + " " + arguments.Replace(row[2]))
		if strings.Contains(row[3], "`--wide`") {
			words = append(words, "--wide")
		}
		if strings.Contains(row[3], "`--all`") {
			words = append(words, "--all")
		}
		if name != "config check" {
			words = append(words, "--storage.path", n.Dir)
		}
		for _, format := range [][]string{nil, {"--output", "json"}} {
			result := harness.Run(t, slices.Concat(words, format)...)
			outputs[name] += result.Stdout + result.Stderr
			if format == nil && strings.Contains(result.Stderr, "--help") {
				t.Errorf("%v is not a valid command: %s", words, result.Stderr)
			}
		}
	}
	return outputs
}

func TestNoOutputHasASecret(t *testing.T) {
	t.Parallel()
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		http.Error(w, fmt.Sprint("denied: ", r.URL, " ", password, " ", r.Header), http.StatusForbidden)
	}))
	t.Cleanup(echo.Close)
	dir := t.TempDir()
	secret, httpConfig := filepath.Join(dir, "secret"), filepath.Join(dir, "http.yml")
	expect.NoError(t, os.WriteFile(secret, []byte("HUSH-in-file"), 0o600), os.WriteFile(httpConfig, []byte("bearer_token: HUSH-verify"), 0o600))
	const urlKey = "HUSH0123456789abcdef0123456789"
	var destinations []harness.Map
	places := strings.NewReplacer("ECHO", echo.Listener.Addr().String(), "FILE", secret, "KEY", urlKey)
	expect.NoError(t, yaml.Unmarshal([]byte(places.Replace(destinationsWithSecrets)), &destinations))
	certificate, key := testKeyPair()
	destinations[0]["tls_config"] = harness.Map{"cert": certificate, "key": key}
	c := harness.NewCluster(t, 1, destinations...)
	servers := []harness.Map{{"url": echo.URL + "?code=LOCAL&id=" + urlKey}, {"url": echo.URL, "http_config": httpConfig}}
	c.Set("verify", "prometheus_http_config", httpConfig).Set("verify", "prometheus", servers)
	c.Set("verify", "query_url", echo.URL+"/"+urlKey).Set("verify", "destination", "url")
	n := c.Nodes[0]
	n.Prefix = []string{"env", "TOKEN=HUSH-variable", "AWS_EC2_METADATA_DISABLED=true"}
	c.Start().WaitReady()
	harness.WriteTo(t, n.WriteURL(), harness.NewPoint("__name__", "LOCAL_metric", "customer", "LOCAL-label"))
	for _, d := range destinations {
		c.WaitDestination(fmt.Sprint(d["name"]), "to fail", func(d harness.Destination) bool { return d.State != "up" })
	}
	outputs := runEveryCommand(t, n)
	requireText(t, outputs["wal dump"], "/xxxxx")
	expect.NoError(t, os.WriteFile(n.ConfigFile(), []byte("remote_write: [{basic_auth: {password: abc,HUSH}}]"), 0o600))
	outputs["a failed reload"] = n.Command("config", "reload").Stderr
	c.WaitStatus("the failed reload", func(s harness.Status) error {
		return expect.ErrorUnless(s.Problem("reload_failed").Kind != "", "it is not reported")
	})

	files := unpackBundle(t, n.Must("support-bundle", "-"))
	// The last two are the credentials of the destinations "proxy" and "token" in Base64.
	leak := regexp.MustCompile(`.{0,60}(HUSH|PRIVATE KEY|dXNlcjpIVVNI|SFVTSC1h).{0,20}`)
	for name, content := range files {
		expect.Equal(t, "samples or identifiers in "+name, strings.Contains(content, "LOCAL"), false)
	}
	maps.Copy(outputs, files)
	outputs["the log"] = n.Process.Output()
	for name, content := range outputs {
		if found := leak.FindAllString(content, 5); found != nil {
			t.Errorf("secrets in %s:\n%s", name, strings.Join(found, "\n"))
		}
	}
	expect.Equal(t, "not collected", files["not-collected.txt"], "")
	requireText(t, files["config.yml"], "highlander_group=east", "client_secret: <secret>")
	requireText(t, files["status.json"], "denied: ")
}

func TestSupportBundleNeedsNoLeader(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	r.Source("a").Burst(1)
	r.WaitSameLog()
	n := r.Followers()[0]
	for _, other := range r.Others(n) {
		other.Kill()
	}
	names := func(files map[string]string) string { return strings.Join(slices.Sorted(maps.Keys(files)), " ") }
	file := filepath.Join(t.TempDir(), "bundle.tar.gz")
	n.Must("support-bundle", file)
	files := unpackBundle(t, string(expect.Value(os.ReadFile(file))))
	expect.Equal(t, "files", names(files), "config.yml cpu.pprof destinations/lts.json gaps.json goroutines.txt heap.pprof "+
		"history.json leaks.txt metrics.txt status.json version.txt wal.json")
	requireText(t, files["metrics.txt"], "highlander_raft_leader 0")

	n.Kill()
	requireText(t, n.Command("support-bundle", file).Stderr, "file exists")
	files = unpackBundle(t, n.Must("support-bundle", "-"))
	expect.Equal(t, "files of a dead node", names(files), "not-collected.txt version.txt wal.json")
	requireText(t, files["not-collected.txt"], "status.json", "has exited")
	expect.Equal(t, "exit status without a node", harness.Run(t, "support-bundle", "-", "--storage.path", t.TempDir()).Code, 1)
}
