package client

import (
	"encoding/json"
	"html"
	"net/http"
	"regexp"
	"strings"
)

// trimStart removes a leading byte order mark and white space.
func trimStart(body string) string { return strings.TrimLeft(body, "\ufeff \t\r\n") }

func hasHTMLContentType(h http.Header) bool {
	return strings.HasPrefix(strings.ToLower(h.Get("Content-Type")), "text/html")
}

// isErrorPage reports whether the body of an error is an HTML page. It must begin with a tag, because the refusal of a
// storage may quote a label that has HTML in it.
func isErrorPage(h http.Header, body string) bool {
	return strings.HasPrefix(trimStart(body), "<") && (hasHTMLContentType(h) || webPage.MatchString(body))
}

// headlines match the message of an HTML page or an XML document. The first non-empty match is used.
var headlines = []*regexp.Regexp{
	regexp.MustCompile(`(?is)<title[^>]*>(.*?)</title`),
	regexp.MustCompile(`(?is)<h1[^>]*>(.*?)</h1`),
	regexp.MustCompile(`(?is)<message[^>]*>(.*?)</message`),
}

var tag = regexp.MustCompile(`<[^>]*>`)

// findHeadline returns the title of a page, or an empty text.
func findHeadline(page string) string {
	for _, pattern := range headlines {
		if m := pattern.FindStringSubmatch(page); m != nil {
			if text := shortenText(html.UnescapeString(tag.ReplaceAllString(m[1], " "))); text != "" {
				return text
			}
		}
	}
	return ""
}

// findMessage returns the message in a response body, without the HTML, XML or JSON around it.
func findMessage(body string) string {
	switch document := trimStart(body); {
	case strings.HasPrefix(document, "<"):
		return findHeadline(document)
	case strings.HasPrefix(document, "{"):
		if message := findJSONMessage([]byte(document), jsonDepthMax); message != "" {
			return message
		}
	}
	return body
}

// jsonDepthMax is how deep the message may lie, as in {"errors": [{"message": "…"}]}.
const jsonDepthMax = 4

// findJSONMessage returns the message in a JSON value, with one line for each element of a list.
func findJSONMessage(value json.RawMessage, depth int) string {
	var text string
	if len(value) == 0 || depth == 0 || json.Unmarshal(value, &text) == nil {
		return text
	}
	var list []json.RawMessage
	if json.Unmarshal(value, &list) == nil {
		lines := make([]string, len(list))
		for i, element := range list {
			lines[i] = findJSONMessage(element, depth-1)
		}
		return strings.TrimSpace(strings.Join(lines, "\n"))
	}
	var object struct{ Message, Reason, Detail, Msg, Error, Errors json.RawMessage } // names match in any case
	_ = json.Unmarshal(value, &object)                                               // anything else has no message
	for _, v := range []json.RawMessage{
		object.Message, object.Error, object.Errors, object.Reason, object.Detail, object.Msg,
	} {
		if text = findJSONMessage(v, depth-1); text != "" {
			break
		}
	}
	return text
}
