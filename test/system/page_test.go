package system

import (
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	headline     = `document.querySelector("h1").textContent`
	colours      = `[document.querySelector("h1").className, [...document.title][0], document.querySelector("link[rel=icon]").href.match(/%23(\w+)/)[1]].join(" ")`
	uptimeIsOpen = `document.querySelector("details.history")?.open`
)

func TestPageInABrowserIsNeverOlderThanItSays(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	r.Source("a").Start().WaitAccepted(1)
	n := r.Nodes[0]
	browser := harness.StartBrowser(t)
	browser.Open(n.URL("/"))
	browser.WaitFor(headline, "No problems")
	browser.WaitFor(colours, "good 🟢 178a4c")
	browser.Click("details.history summary")
	browser.Click(".group summary")
	r.StopSources()

	for _, other := range r.Others(n) {
		other.Kill()
	}
	browser.WaitFor(headline, "rejects writes")
	browser.WaitFor("document.body.innerText", "Writes are rejected")
	browser.WaitFor("document.body.innerText", "unknown") // the state of the destination
	expect.Equal(t, "the uptime is still open", browser.Evaluate(uptimeIsOpen), "true")
	browser.WaitFor(colours, "critical 🔴 c8283a")
	browser.WaitFor("document.body.innerText", "No switchover so far") // the group is still open
	browser.WaitFor(`document.querySelector(".flow .arrow.critical").textContent`, "rejected")
	entry := browser.Evaluate(`document.querySelector(".problem a").href`)

	n.Pause() // it accepts connections, and never responds
	browser.WaitFor(headline, "No status since ")
	browser.WaitFor("document.title", "this node is not responding")

	n.Resume()
	for _, other := range r.Others(n) {
		other.Start()
	}
	browser.WaitFor("document.body.innerText", "Writes are accepted")
	expect.Equal(t, "the uptime is still open", browser.Evaluate(uptimeIsOpen), "true")

	browser.Open(entry)
	browser.WaitFor(`document.querySelector(":target").textContent`, "No majority")
}
