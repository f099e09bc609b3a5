package system

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	healthySite = `{"nodes":3,"nodes_up":3,"outage_covered_seconds":900000}`
	nodeIsDown  = `{"nodes":3,"nodes_up":2,"problems":[{"kind":"node_down","subject":"<b>n2"}]}`
	fullSoon    = `{"nodes":3,"nodes_up":3,"backlog_seconds":600,"time_to_full_seconds":21600,"problems":[{"kind":"destination_behind"}]}`

	siteNames = `[...document.querySelectorAll(".sites .name")].map(cell => cell.innerText).join() + "."`
)

// reportAsSite sends a sample and then a report.
func reportAsSite(t *testing.T, centre *harness.Node, name, report string) {
	writeAsSite(t, centre, name, "site", time.Now())
	address := centre.WriteURL() + "?highlander_source=site&highlander_group=" + name
	request := expect.Value(http.NewRequestWithContext(t.Context(), http.MethodPost, address, bytes.NewReader(harness.EncodeV1(nil))))
	request.Header.Set("User-Agent", "highlander/1.13.0")
	request.Header.Set("Highlander-Site", report)
	response := expect.Value(http.DefaultClient.Do(request))
	expect.NoError(t, response.Body.Close())
	expect.Equal(t, "status of the report", response.StatusCode, http.StatusNoContent)
}

// startCentre starts a node to which shop-00, shop-01 and so on have reported that they are healthy.
func startCentre(t *testing.T, sites int) *harness.Node {
	centre := harness.NewRig(t, 1).Start().Nodes[0]
	for i := range sites {
		reportAsSite(t, centre, fmt.Sprintf("shop-%02d", i), healthySite)
	}
	return centre
}

// waitForRefresh waits until the clock in the page's header has changed.
func waitForRefresh(browser *harness.Browser) {
	const clock = `document.querySelector("header span").textContent`
	browser.WaitFor(fmt.Sprintf("%s !== %q", clock, browser.Evaluate(clock)), "true")
}

func TestFocusSelectionAndScrollPositionSurviveARefresh(t *testing.T) {
	browser, centre := harness.StartBrowser(t), startCentre(t, 15)
	reportAsSite(t, centre, "shop-07", nodeIsDown)
	reportAsSite(t, centre, "shop-08", nodeIsDown)
	browser.Open(centre.URL("/"))
	browser.WaitFor(siteNames, "shop-07,shop-08,shop-00")
	const link = `[...document.querySelectorAll(".sites tr")].find(row => row.innerText.includes("shop-08")).querySelector("a")`
	browser.Evaluate(link + ".focus(), getSelection().selectAllChildren(" + link + "), scrollTo(0, 120)")

	reportAsSite(t, centre, "shop-07", healthySite) // the row with the focus moves up, and another one passes it
	reportAsSite(t, centre, "shop-14", fullSoon)
	reportAsSite(t, centre, "shop-03", nodeIsDown)
	browser.WaitFor(siteNames, "shop-14,shop-03,shop-08,shop-00")
	reportAsSite(t, centre, "shop-08", `{"nodes":3,"problems":[{"kind":"node_down","severity":"critical","subject":"<b>n2"}]}`)
	browser.WaitFor(siteNames, "shop-08,shop-14,shop-03,shop-00")
	expect.Equal(t, "the link has the focus", browser.Evaluate("document.activeElement === "+link), "true")
	expect.Equal(t, "selection", browser.Evaluate("getSelection()"), "node is down: <b>n2")
	expect.Equal(t, "scroll position", browser.Evaluate("scrollY"), "120")

	// The selected word is in the same text as the clock.
	browser.Evaluate(`(text => getSelection().setBaseAndExtent(text, 0, text, 10))(document.querySelector("header span").firstChild)`)
	// What is in view stays there, although a row is added above it.
	const top = `Math.round(document.querySelector("[data-key=gaps]").getBoundingClientRect().top)`
	browser.Evaluate(`document.querySelector("[data-key=gaps]").scrollIntoView()`)
	before := browser.Evaluate(top)
	reportAsSite(t, centre, "shop-15", healthySite)
	browser.WaitFor(`document.querySelector("#groups h2").textContent`, "16 groups")
	waitForRefresh(browser)
	expect.Equal(t, "selection in a text that changes", browser.Evaluate("getSelection()"), "highlander")
	expect.Equal(t, "position of the gaps", browser.Evaluate(top), before)
}

func TestSearchOnAPhone(t *testing.T) {
	browser, centre := harness.StartBrowser(t), startCentre(t, 15)
	browser.Resize(320, 568)
	browser.Open(centre.URL("/"))
	const typed = `document.querySelector("input").value`
	browser.Click("input")
	browser.Command("Input.imeSetComposition", harness.Map{"text": "とう", "selectionStart": 2, "selectionEnd": 2})
	waitForRefresh(browser)
	browser.Command("Input.insertText", harness.Map{"text": "東"})
	expect.Equal(t, "composed input", browser.Evaluate(typed), "東")

	browser.Press(harness.KeyEscape + "shop-13 " + harness.KeyEnter)
	browser.WaitFor(`"." + `+siteNames, ".shop-13.")
	browser.WaitFor(`(box => box.top >= 0 && box.bottom <= innerHeight)(document.querySelector(".sites").getBoundingClientRect())`, "true")

	browser.Press(harness.KeyEscape)
	browser.WaitFor(siteNames, "shop-00,shop-01")
	expect.Equal(t, "search after Esc", browser.Evaluate(typed+" + location.search"), "")

	browser.Click(".group summary")
	const fills = `[...document.querySelectorAll(".group")].every(row => row.offsetWidth === row.closest(".card").clientWidth)`
	expect.Equal(t, "each group has the whole width", browser.Evaluate(fills), "true")
	const fits = `[document.documentElement, ...document.querySelectorAll(".card")].every(part => part.scrollWidth <= part.clientWidth)`
	expect.Equal(t, "nothing is wider than the phone", browser.Evaluate(fits), "true")
}

// slowBody passes on a twentieth of a body each second.
type slowBody struct {
	io.ReadCloser
	size int
}

func (b slowBody) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return b.ReadCloser.Read(p[:min(len(p), b.size/20)])
}

func TestPageThatArrivesSlowlyIsNotGivenUp(t *testing.T) {
	browser, centre := harness.StartBrowser(t), startCentre(t, 15)
	proxy := httputil.NewSingleHostReverseProxy(expect.Value(url.Parse(centre.URL("/"))))
	proxy.FlushInterval = -1
	proxy.ModifyResponse = func(response *http.Response) error {
		if response.Request.Header.Get("Sec-Fetch-Mode") == "navigate" {
			return nil
		}
		body, err := io.ReadAll(response.Body)
		if len(body) > 20<<10 {
			t.Errorf("the page has %d bytes, so it is not compressed", len(body))
		}
		_ = response.Body.Close()
		response.Body = slowBody{io.NopCloser(bytes.NewReader(body)), len(body)}
		return err
	}
	link := httptest.NewServer(proxy)
	t.Cleanup(link.Close)
	browser.Open(link.URL)
	browser.Evaluate(`new MutationObserver(() => window.headlines += ` + headline + `).observe(document.body, {subtree: true, attributes: true})`)
	waitForRefresh(browser)
	expect.Equal(t, "has given up", browser.Evaluate(`window.headlines?.includes("No status") ?? false`), "false")
	link.CloseClientConnections()
}

func TestCommandOfAProblemStaysSelected(t *testing.T) {
	browser, r := harness.StartBrowser(t), harness.NewRig(t, 3).Start()
	n, others := r.Leader(), r.Others(r.Leader())
	browser.Open(n.URL("/"))
	others[0].Kill()
	const command = `document.querySelector(".problem .do code")`
	browser.WaitFor(command+"?.textContent", "highlander status")
	browser.Evaluate("getSelection().selectAllChildren(" + command + ")")
	waitForRefresh(browser)
	expect.Equal(t, "selection", browser.Evaluate("getSelection()"), "highlander status")
}

func TestSiteThatHasJustStoppedIsShownFirst(t *testing.T) {
	harness.OnlyForRelease(t)
	browser, centre := harness.StartBrowser(t), startCentre(t, 15)
	browser.Open(centre.URL("/"))
	round := 0
	expect.EventuallyWithin(t, 150*time.Second, "a headline about a silent group", func() error {
		time.Sleep(3 * time.Second)
		round++
		for i := range 15 {
			if i < 14 || round < 6 {
				writeAsSite(t, centre, fmt.Sprintf("shop-%02d", i), "site", time.Now())
			}
		}
		text := browser.Evaluate(headline)
		return expect.ErrorUnless(strings.Contains(text, "1 group is silent"), "it is %q", text)
	})
	expect.Equal(t, "colour of the headline", browser.Evaluate(`document.querySelector("h1").className`), "warning")
	requireText(t, browser.Evaluate(`document.querySelector(".sites tr[data-key]").innerText`), "shop-14", "overdue")
	requireText(t, centre.Must("status"), "VERSION shop-14 overdue")
}

func TestSearchFieldMatchesItsResultsAfterBack(t *testing.T) {
	browser, centre := harness.StartBrowser(t), startCentre(t, 15)
	browser.Open(centre.URL("/?search=shop-0"))
	browser.Evaluate(`document.querySelector("input").select()`)
	browser.Click("input")
	browser.Press("shop-13" + harness.KeyEnter)
	browser.WaitFor(`"." + `+siteNames, ".shop-13.")
	browser.Evaluate("history.back()")
	browser.WaitFor(siteNames, "shop-00,shop-01")
	browser.WaitFor(`document.querySelector("input").value + "."`, "shop-0.")
}

func TestScrolledPageSaysThatItsNodeIsDead(t *testing.T) {
	browser, centre := harness.StartBrowser(t), startCentre(t, 15)
	browser.Open(centre.URL("/"))
	browser.Evaluate("scrollTo(0, 800)")
	centre.Kill()
	browser.WaitFor(headline, "No status since")
	const isVisible = `(h1 => (box => document.elementFromPoint(box.x + 5, box.y + 5) === h1)(h1.getBoundingClientRect()))`
	expect.Equal(t, "the headline is in view", browser.Evaluate(`scrollY > 500 && `+isVisible+`(document.querySelector("h1"))`), "true")
}

func TestLongNamesAreReadableAtEveryWidth(t *testing.T) {
	t.Parallel()
	nowhere := "http://" + harness.Address(harness.FreePort())
	n := harness.NewNode(t, "highlander-2.rack-17.frankfurt.example.internal",
		harness.DestinationAt("head-office-mimir", nowhere+"/a"), harness.DestinationAt("archive", nowhere+"/b"))
	writeAsSite(t, n.Start().WaitReady(), "production-east", "site", time.Now())
	browser := harness.StartBrowser(t)
	browser.Open(n.URL("/"))
	const cut = `[...document.querySelectorAll(".part, .part b, [data-key=nodes] .card")]` +
		`.filter(e => e.scrollWidth > e.clientWidth || e.clientWidth < 40).map(e => e.innerText).join()`
	for _, width := range []int{320, 641, 800, 1000, 1400} {
		browser.Resize(width, 900)
		expect.Equal(t, fmt.Sprint("what is cut at ", width), browser.Evaluate(cut), "")
	}
}
