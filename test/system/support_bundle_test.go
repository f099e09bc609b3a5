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

// Each secret contains HUSH. ECHO is a server whose errors repeat the request.
const destinationsWithSecrets = `
- {name: url, url: "http://user:HUSH-in-url@ECHO/HUSH0123456789abcdef/push?code=HUSH-0123456789-code&token=HUSH-token&highlander_group=east"}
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
    token_url: http://ECHO/token?code=HUSH-code
    endpoint_params: {assertion: HUSH-parameter}
    proxy_url: http://HUSH-proxy-user@ECHO
- name: proxy
  url: http://ECHO/push
  proxy_url: http://user:HUSH-proxy@ECHO
  proxy_connect_header: {X-Proxy: [HUSH-connect]}
- {name: aws, url: "http://ECHO/push", sigv4: {region: eu-west-1, access_key: HUSH0123456789ABCDEF, secret_key: HUSH-aws}}
`

func TestSupportBundleHasNoSecretAndNoSample(t *testing.T) {
	t.Parallel()
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		http.Error(w, fmt.Sprint("denied: ", r.URL, " ", password, " ", r.Header), http.StatusForbidden)
	}))
	t.Cleanup(echo.Close)
	dir := t.TempDir()
	secret, httpConfig := filepath.Join(dir, "secret"), filepath.Join(dir, "http.yml")
	expect.NoError(t, os.WriteFile(secret, []byte("HUSH-in-file"), 0o600), os.WriteFile(httpConfig, []byte("bearer_token: HUSH"), 0o600))
	var destinations []harness.Map
	places := strings.NewReplacer("ECHO", echo.Listener.Addr().String(), "FILE", secret)
	expect.NoError(t, yaml.Unmarshal([]byte(places.Replace(destinationsWithSecrets)), &destinations))
	certificate, key := testKeyPair()
	destinations[0]["tls_config"] = harness.Map{"cert": certificate, "key": key}
	c := harness.NewCluster(t, 1, destinations...)
	c.Set("verify", "prometheus_http_config", httpConfig).Set("verify", "prometheus", []string{echo.URL + "?code=HUSH"})
	n := c.Nodes[0]
	n.Prefix = []string{"env", "TOKEN=HUSH-variable", "AWS_EC2_METADATA_DISABLED=true"}
	c.Start().WaitReady()
	harness.WriteTo(t, n.WriteURL(), harness.NewPoint("__name__", "HUSH_metric", "customer", "HUSH-label"))
	for _, d := range destinations {
		c.WaitDestination(fmt.Sprint(d["name"]), "to fail", func(d harness.Destination) bool { return d.State != "up" })
	}
	expect.NoError(t, os.WriteFile(n.ConfigFile(), []byte("remote_write: [{basic_auth: {password: abc,HUSH}}]"), 0o600))
	n.Command("config", "reload")
	c.WaitStatus("the failed reload", func(s harness.Status) error {
		return expect.ErrorUnless(s.Problem("reload_failed").Kind != "", "it is not reported")
	})

	files := unpackBundle(t, n.Must("support-bundle", "-"))
	// The last two are the credentials of the destinations "proxy" and "token" in Base64.
	leak := regexp.MustCompile(`.{0,60}(HUSH|PRIVATE KEY|dXNlcjpIVVNI|SFVTSC1h).{0,20}`)
	for name, content := range files {
		expect.Equal(t, "secrets in "+name, strings.Join(leak.FindAllString(content, 5), "\n"), "")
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
