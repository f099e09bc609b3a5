package web

import (
	"bytes"
	"cmp"
	_ "embed"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/russross/blackfriday/v2"

	"github.com/highlander-io/highlander/docs"
)

// sourceURL is where links to files outside the manual lead, such as the changelog.
const sourceURL = "https://github.com/highlander-io/highlander/blob/main/"

//go:embed manual.html
var manualSource string

var manualFrame = template.Must(template.New("manual").Funcs(template.FuncMap{"style": style}).Parse(manualSource))

// notInAnchor matches what GitHub removes from a heading to make its anchor. The manual's links rely on that rule.
var notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)

// serveManual serves a file of the manual below /docs/, or the runbook at /runbook.
func serveManual(w http.ResponseWriter, r *http.Request) {
	name := "runbook.md"
	if r.URL.Path != "/runbook" {
		name = cmp.Or(r.PathValue("file"), "README.md")
	}
	content, err := docs.Manual.ReadFile(name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	if path.Ext(name) != ".md" {
		_, _ = w.Write(content) // it fails only if the client is gone
		return
	}
	// Relative links work below any route prefix, and behind any proxy.
	root := "./" + strings.Repeat("../", strings.Count(r.URL.Path, "/")-1)
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_ = manualFrame.Execute(w, renderManualPage(name, content, root)) // as above
}

// manualPage is the data for manual.html.
type manualPage struct {
	Title string
	Root  string // the relative link to the status page
	Body  template.HTML
}

func renderManualPage(name string, markdown []byte, root string) manualPage {
	page := manualPage{Root: root}
	renderer := blackfriday.NewHTMLRenderer(blackfriday.HTMLRendererParameters{}) // without typography, which would change flags
	var body bytes.Buffer
	tree := blackfriday.New(blackfriday.WithExtensions(blackfriday.CommonExtensions)).Parse(markdown)
	tree.Walk(func(node *blackfriday.Node, isEntering bool) blackfriday.WalkStatus {
		if isEntering && node.Type == blackfriday.Heading {
			title := textOf(node)
			page.Title = cmp.Or(page.Title, title)
			node.HeadingID = strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
		}
		if isEntering && node.Type == blackfriday.Link {
			node.Destination = []byte(resolveLink(name, string(node.Destination), root))
		}
		return renderer.RenderNode(&body, node, isEntering)
	})
	page.Body = template.HTML(body.String())
	return page
}

func textOf(node *blackfriday.Node) string {
	text := string(node.Literal)
	for child := node.FirstChild; child != nil; child = child.Next {
		text += textOf(child)
	}
	return text
}

// resolveLink returns the address for a link on a page of the manual: on this node if it has the target.
func resolveLink(page, link, root string) string {
	target, err := url.Parse(link)
	if err != nil || target.IsAbs() || target.Path == "" {
		return link
	}
	file := path.Join(path.Dir(page), target.Path)
	if _, err := fs.Stat(docs.Manual, file); err != nil {
		root = sourceURL
	}
	target.Path = path.Join("docs", file)
	return root + target.String()
}

// runbookAnchor returns the heading of the runbook for a kind of problem.
func runbookAnchor(kind string) string { return strings.ReplaceAll(kind, "_", "-") }
