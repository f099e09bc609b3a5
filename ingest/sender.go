package ingest

import (
	"net/http"
	"strings"
)

// goUserAgent begins what Go sends for a request without a User-Agent. Nodes up to release 1.5.0 forward requests so.
const goUserAgent = "Go-http-client/"

// mayGiveUp says whether the sender of a request may drop it after a few seconds. The OpenTelemetry Collector gives a
// request five, and sends one at a time. Only senders whose source code shows that they keep retrying are listed here.
func mayGiveUp(r *http.Request, forwarded bool) bool {
	agent := r.UserAgent()
	if forwarded && isUnnamedAgent(agent) {
		return false // an older node has not said who the sender is
	}
	product, _, _ := strings.Cut(agent, "/")
	return product != "Prometheus" && product != "vmagent"
}

// forwardedUserAgent returns the User-Agent with which a follower forwards a request.
func forwardedUserAgent(r *http.Request) string {
	if isUnnamedAgent(r.UserAgent()) {
		return "unknown"
	}
	return r.UserAgent()
}

func isUnnamedAgent(agent string) bool { return agent == "" || strings.HasPrefix(agent, goUserAgent) }
