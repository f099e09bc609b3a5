package problems

import (
	"net/http"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/test/expect"
)

func TestAdviceForARefusalIsAboutItsStatus(t *testing.T) {
	for err, want := range map[string]string{
		"HTTP 401: wrong password": "credentials",
		"HTTP 403: forbidden":      "credentials quota",
		"HTTP 404: not found":      "url",
		"HTTP 415: unsupported":    "protobuf_message",
		"HTTP 400: series limit":   "credentials url limits",
	} {
		var named []string
		for _, word := range []string{"credentials", "quota", "url", "protobuf_message", "limits"} {
			if strings.Contains(adviseOnRefusal(err), word) {
				named = append(named, word)
			}
		}
		expect.Equal(t, err, strings.Join(named, " "), want)
	}
}

func TestOneRejectedLoginIsNotCalledALoss(t *testing.T) {
	for requests, isLoss := range map[int]bool{1: false, 2: true} {
		l := &Observation{Config: new(config.Default()), Rejections: []listener.Rejection{
			{Status: http.StatusUnauthorized, Requests: requests, HasKnownSource: true},
		}}
		document := api.Document{Problems: l.findProblems([]kind{{"requests_rejected", findRequestsRejected}})}
		expect.Equal(t, "problems", len(document.Problems), 1)
		expect.Equal(t, document.Summary(), strings.Contains(document.Summary(), "samples are lost"), isLoss)
	}
}
