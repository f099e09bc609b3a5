package web

import (
	"bytes"
	_ "embed"
	"html/template"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"github.com/russross/blackfriday/v2"

	"github.com/highlander-io/highlander/docs"
)

// manualURL is where the other pages of the manual are.
const manualURL = "https://github.com/highlander-io/highlander/blob/main/docs/"

//go:embed runbook.html
var runbookSource string

var linkToOtherPage = regexp.MustCompile(`\]\(([a-z./-]+\.(?:md|yml))`)

var renderRunbook = sync.OnceValues(func() ([]byte, error) {
	source := linkToOtherPage.ReplaceAllString(docs.Runbook, "]("+manualURL+"$1")
	plain := blackfriday.NewHTMLRenderer(blackfriday.HTMLRendererParameters{}) // without typography, which would change flags
	body := blackfriday.Run([]byte(source), blackfriday.WithRenderer(plain),
		blackfriday.WithExtensions(blackfriday.CommonExtensions|blackfriday.AutoHeadingIDs))
	frame := template.Must(template.New("runbook").Funcs(template.FuncMap{"style": style}).Parse(runbookSource))
	var out bytes.Buffer
	err := frame.Execute(&out, template.HTML(body))
	return out.Bytes(), err
})

func serveRunbook(w http.ResponseWriter, _ *http.Request) {
	text, err := renderRunbook()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(text) // it fails only if the client is gone
}

// runbookAnchor returns the heading of the runbook for a kind of problem.
func runbookAnchor(kind string) string { return strings.ReplaceAll(kind, "_", "-") }
