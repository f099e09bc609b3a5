package main

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/highlander-io/highlander/internal/humanize"
)

// printer writes results: for people, or as JSON for programs.
type printer struct {
	io.Writer
	colours bool
	columns int // width of the terminal; 0 without a terminal
	now     func() time.Time
	wide    bool  // the flag --wide
	json    bool  // the flag --output json
	changed *bool // the field changed that print adds to a JSON object; nil for none
}

// print writes data as JSON with `--output json`. Otherwise it calls printText, which prints the data for people (CLI-5).
func (p *printer) print(data any, printText func()) error {
	if !p.json {
		printText()
		return nil
	}
	if p.changed != nil {
		fields, err := jsonv2.Marshal(data, json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))
		if err != nil {
			return err
		}
		data = struct {
			Changed bool           `json:"changed"`
			Fields  jsontext.Value `json:",embed"`
		}{*p.changed, fields}
	}
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(data); err != nil {
		return err
	}
	_, err := io.WriteString(p, humanize.EscapeUnprintable(encoded.String()))
	return err
}

// withChanged returns a printer that adds the field changed to the JSON object that it prints (CLI-8). It is for results
// that do not include an api.ChangeResult.
func (p *printer) withChanged(changed bool) *printer {
	reporting := *p
	reporting.changed = &changed
	return &reporting
}

// printDone reports that a command has changed something: with a sentence for people, or with fields as JSON.
func (p *printer) printDone(fields any, format string, args ...any) error {
	return p.print(fields, func() { fmt.Fprintln(p, printable(fmt.Sprintf(format, args...))) })
}

// Codes of terminal colours.
const (
	red    = "31"
	green  = "32"
	yellow = "33"
)

// colorize colours a text for a terminal; an empty colour leaves it as it is.
func (p *printer) colorize(colour, text string) string {
	if !p.colours || colour == "" {
		return text
	}
	return "\x1b[" + colour + "m" + text + "\x1b[0m"
}

var (
	badStates  = regexp.MustCompile(`\b(unreachable|blocked|full)\b`)
	worthALook = regexp.MustCompile(`\b(retrying|paused|silent|joining|candidate)\b`)
)

func (p *printer) colorizeStates(line string) string {
	line = badStates.ReplaceAllStringFunc(line, func(state string) string { return p.colorize(red, state) })
	return worthALook.ReplaceAllStringFunc(line, func(state string) string { return p.colorize(yellow, state) })
}

// lineWidth is the longest line of sentences, and that of tables if there is no terminal.
const lineWidth = 100

// tableWidth returns the longest line of a table without --wide.
func (p *printer) tableWidth() int {
	if p.columns < lineWidth/2 { // there is no terminal, or it does not tell its width
		return lineWidth
	}
	return p.columns
}

// textWidth returns the width to which sentences are wrapped.
func (p *printer) textWidth() int { return min(p.tableWidth(), lineWidth) }

// printWrapped prints a text in lines of at most textWidth characters. The first line begins with head; the other lines are indented by the
// width of head.
func (p *printer) printWrapped(colour, head, text string) {
	indent := utf8.RuneCountInString(head)
	lines := wrapText(text, p.textWidth()-indent)
	fmt.Fprintln(p, p.colorize(colour, head+strings.Join(lines, "\n"+strings.Repeat(" ", indent))))
}

// agoText says how long ago a time was: 5m ago. For a time in the future it says: 5m ahead.
func (p *printer) agoText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	switch d := p.now().Sub(t); {
	case d < 0:
		return humanize.Duration(-d) + " ahead"
	case d < time.Millisecond:
		return "now"
	default:
		return humanize.Duration(d) + " ago"
	}
}

// sinceText says when something began, and how long ago that was: (since 06:15:20, 10m).
func (p *printer) sinceText(t time.Time) string {
	age, layout := p.now().Sub(t), time.TimeOnly
	if age > 24*time.Hour {
		layout = time.DateOnly
	}
	return fmt.Sprintf("(since %s, %s)", t.UTC().Format(layout), humanize.Duration(max(age, 0)))
}

// printable quotes a text that could control the terminal (CLI-4).
func printable(s string) string { return humanize.Printable(s) }

// timeText is a time in UTC, to the second.
func timeText(t time.Time) string { return t.UTC().Format(time.DateTime) }

// timeWithMillisecondsText is a time in UTC, to the millisecond; empty for 0.
func timeWithMillisecondsText(ms int64) string {
	if ms == 0 {
		return ""
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05.000")
}

// unbreakable matches a word for wrapText. A command between backquotes is one word, so that it can be copied and pasted.
var unbreakable = regexp.MustCompile("(?:" + humanize.Spans.String() + `|\S)+`)

// wrapText divides a text into lines of at most width characters.
func wrapText(text string, width int) (lines []string) {
	line := ""
	for _, word := range unbreakable.FindAllString(text, -1) {
		if line != "" && len(line)+1+len(word) > width {
			lines, line = append(lines, line), ""
		}
		line = strings.TrimSpace(line + " " + word)
	}
	return append(lines, line)
}
