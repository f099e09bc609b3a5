package harness

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// Browser is a headless Chromium, which ChromeDriver steers by the WebDriver protocol.
type Browser struct {
	t       testing.TB
	session string // URL
}

// StartBrowser starts a browser that runs until the end of the test.
func StartBrowser(t testing.TB) *Browser {
	t.Helper()
	chromium, err := exec.LookPath("chromium")
	if _, errDriver := exec.LookPath("chromedriver"); err != nil || errDriver != nil {
		expect.Missing(t, "chromium and chromedriver are needed: scripts/deps installs them")
	}
	port := FreePort()
	driver := "http://" + Address(port)
	StartServer(t, "chromedriver", driver+"/status", nil, "chromedriver", fmt.Sprint("--port=", port))
	args := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--window-size=1200,900",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
	}
	if os.Geteuid() == 0 { // Chromium does not start as root with its sandbox
		args = append(args, "--no-sandbox")
	}
	b := &Browser{t: t, session: driver + "/session"}
	var started struct{ SessionID string }
	wanted := Map{"goog:chromeOptions": Map{"binary": chromium, "args": args}}
	expect.NoError(t, json.Unmarshal(b.call(http.MethodPost, "", Map{"capabilities": Map{"alwaysMatch": wanted}}), &started))
	b.session += "/" + started.SessionID
	t.Cleanup(func() { b.call(http.MethodDelete, "", Map{}) })
	return b
}

func (b *Browser) call(method, path string, arguments Map) json.RawMessage {
	b.t.Helper()
	request := expect.Value(http.NewRequest(method, b.session+path, bytes.NewReader(expect.Value(json.Marshal(arguments)))))
	response, err := (&http.Client{Timeout: 2 * expect.Patience}).Do(request)
	expect.NoError(b.t, err)
	defer response.Body.Close()
	body := expect.Value(io.ReadAll(response.Body))
	var result struct{ Value json.RawMessage }
	if err := json.Unmarshal(body, &result); err != nil || response.StatusCode != http.StatusOK {
		b.t.Fatalf("browser: %s %s: %s: %.500s", method, path, response.Status, body)
	}
	return result.Value
}

// Open loads a page.
func (b *Browser) Open(url string) { b.call(http.MethodPost, "/url", Map{"url": url}) }

// Evaluate returns the value of a JavaScript expression as text.
func (b *Browser) Evaluate(expression string) (text string) {
	b.t.Helper()
	value := b.call(http.MethodPost, "/execute/sync", Map{"script": "return String(" + expression + ")", "args": []string{}})
	expect.NoError(b.t, json.Unmarshal(value, &text))
	return text
}

// WaitFor waits until the value of an expression contains a text.
func (b *Browser) WaitFor(expression, want string) {
	b.t.Helper()
	expect.Eventually(b.t, fmt.Sprintf("%q in %s", want, expression), func() error {
		got := b.Evaluate(expression)
		return expect.ErrorUnless(strings.Contains(got, want), "it is %q", got)
	})
}

// Click clicks the first element that a CSS selector matches, once there is one.
func (b *Browser) Click(selector string) {
	b.t.Helper()
	b.WaitFor(fmt.Sprintf("(e => (e?.focus(), e?.click(), e !== null))(document.querySelector(%q))", selector), "true")
}

// The codes of keys without a character, for Press.
const (
	KeyEnter  = "\uE007"
	KeyEscape = "\uE00C"
)

// Press types keys into the element that has the focus.
func (b *Browser) Press(keys string) {
	b.t.Helper()
	var actions []Map
	for _, key := range keys {
		actions = append(actions, Map{"type": "keyDown", "value": string(key)}, Map{"type": "keyUp", "value": string(key)})
	}
	b.call(http.MethodPost, "/actions", Map{"actions": []Map{{"type": "key", "id": "keyboard", "actions": actions}}})
}

// Command runs a command of the Chrome DevTools Protocol, and returns its result.
func (b *Browser) Command(name string, parameters Map) json.RawMessage {
	b.t.Helper()
	return b.call(http.MethodPost, "/goog/cdp/execute", Map{"cmd": name, "params": parameters})
}

// Resize sets the size of the viewport in CSS pixels.
func (b *Browser) Resize(width, height int) {
	b.t.Helper()
	b.Command("Emulation.setDeviceMetricsOverride", Map{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
}
