package doctor

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
)

// answerBytesMax bounds how much of a status document is read.
const answerBytesMax = 64 << 20

// isOwnCluster reports whether the highlander at a URL belongs to the cluster of the running node. A destination with
// that URL would send the cluster's samples back to it.
func (d *doctor) isOwnCluster(base string) bool {
	response, err := doctorClient().Get(base + "/api/v1/status")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	var doc api.Document
	err = json.NewDecoder(io.LimitReader(response.Body, answerBytesMax)).Decode(&doc)
	return err == nil && d.cluster != "" && doc.Cluster.UUID == d.cluster
}

func doctorClient() *http.Client {
	return &http.Client{Timeout: doctorTimeout, Transport: &http.Transport{DisableKeepAlives: true, Proxy: http.ProxyFromEnvironment}}
}

// askHealth asks an HTTP server for /-/healthy. It returns the server's time, and whether the server is highlander.
func (d *doctor) askHealth(base string) (date time.Time, isHighlander bool) {
	response, err := doctorClient().Get(base + "/-/healthy")
	if err != nil {
		return date, false
	}
	defer response.Body.Close()
	date, _ = http.ParseTime(response.Header.Get("Date"))
	text, _ := io.ReadAll(io.LimitReader(response.Body, 100))
	return date, strings.HasPrefix(string(text), "highlander is healthy")
}

// clockMax is the largest difference between two clocks that the doctor accepts. HTTP tells the time in whole seconds.
const clockMax = 3 * time.Second

// checkClock adds a warning if another machine's clock differs from this machine's. date is the time in that machine's
// HTTP response, or zero if there was none.
func (d *doctor) checkClock(who string, date time.Time) {
	if off := time.Until(date).Abs(); !date.IsZero() && off > clockMax {
		d.addFinding(api.Warning, fmt.Sprintf("the clocks of %s and this machine are %s apart", who, humanize.Duration(off)),
			"Synchronize both clocks with an NTP service such as chrony.")
	}
}
