package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
)

func TestDoctorConfirmsNoWindowIfTheControlSampleFails(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusTooManyRequests} {
		storage := fakeStorage(t, func(w http.ResponseWriter, age time.Duration) {
			if age > 24*time.Hour {
				w.WriteHeader(status)
			}
		})
		a := newFakeAdmin(t)
		a.answers["GET /v1/config"] = api.ConfigInForce{
			YAML: "remote_write: [{name: lts, url: " + storage.URL + "/w, out_of_order_time_window: 2h}]",
		}
		a.check(t, "doctor", exitDone, "is not confirmed", fmt.Sprint(status))
	}
}
