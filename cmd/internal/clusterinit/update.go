package clusterinit

import (
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
)

// Update is the change that a plan needs in an existing file.
type Update struct {
	Path    string
	Content []byte // nil if the file must be edited by hand

	byHand string // the instructions for that
	failed error  // why the file could not be written
}

// LeaveToOperator records that the file could not be written.
func (u *Update) LeaveToOperator(cause error) { u.Content, u.failed = nil, cause }

// PrepareUpdates returns the changes to the files of existing nodes and to the HAProxy file, without writing them.
// The files of moved nodes come last, so that an interrupted command can be repeated.
func PrepareUpdates(plan *Plan, proxy HAProxy) ([]Update, error) {
	var last []Update
	updates := plan.updateTargets()
	if !proxy.IsNew && len(plan.Existing) > 0 {
		edited, ok := plan.editHAProxy(proxy)
		switch {
		case !ok:
			updates = append(updates, Update{Path: proxy.Path, byHand: plan.describeHAProxyEdits(proxy)})
		case edited != proxy.existing:
			updates = append(updates, Update{Path: proxy.Path, Content: []byte(edited), byHand: plan.describeHAProxyEdits(proxy)})
		}
	}
	for _, n := range plan.Existing {
		needed, err := plan.refreshFolder(n)
		if err != nil {
			return nil, err
		}
		if _, isMoved := plan.moveOf(n.Name); isMoved {
			last = append(last, needed...)
		} else {
			updates = append(updates, needed...)
		}
	}
	return append(updates, last...), nil
}

func (p *Plan) moveOf(name string) (move, bool) {
	for _, m := range p.moved {
		if m.to.Name == name {
			return m, true
		}
	}
	return move{}, false
}

// updateNodeFile returns the change to the configuration of n, if it needs one.
func (p *Plan) updateNodeFile(n Node) ([]Update, error) {
	path := filepath.Join(p.Dir, n.Name, NodeFile)
	content, cfg, err := readNodeFile(path)
	if err != nil {
		return nil, err
	}
	file := yamlText{text: string(content)}
	byHand := "Set these keys:\n"
	if m, isMoved := p.moveOf(n.Name); isMoved {
		for _, s := range m.settings(&cfg) {
			file.setString(s.key, s.value)
			byHand += fmt.Sprintf("    %s: %q\n", s.key, s.value)
		}
	}
	join := p.updateJoin(cfg.Cluster.Join, p.Arrivals()) // the operator may list the others under other names
	if len(cfg.Cluster.Join) == 0 {
		join = p.addresses()
	}
	if len(join) == 1 { // a single node starts its cluster only without cluster.join
		join = nil
	}
	if !slices.Equal(join, cfg.Cluster.Join) {
		file.setList("cluster.join", join)
		var quoted []string
		for _, address := range join {
			quoted = append(quoted, strconv.Quote(address))
		}
		byHand += fmt.Sprintf("    cluster.join: [%s]\n", strings.Join(quoted, ", "))
	}
	switch {
	case file.failed:
		return []Update{{Path: path, byHand: byHand}}, nil
	case file.text == string(content):
		return nil, nil
	}
	return []Update{{Path: path, Content: []byte(file.text), byHand: byHand}}, nil
}

type setting struct{ key, value string }

// settings returns the keys that change in the moved node's own configuration.
func (m move) settings(cfg *config.Config) (changed []setting) {
	set := func(key, old, value string) {
		if value != old {
			changed = append(changed, setting{key, value})
		}
	}
	host, port, _ := net.SplitHostPort(followHost(cfg.Cluster.BindAddress, m.from, m.to))
	if strings.HasSuffix(m.from.address, ":"+port) { // otherwise the port is forwarded
		_, port, _ = net.SplitHostPort(m.to.address)
	}
	set("cluster.bind_address", cfg.Cluster.BindAddress, net.JoinHostPort(host, port))
	set("cluster.advertise_address", cfg.Cluster.AdvertiseAddress, m.to.address)
	host, _, _ = net.SplitHostPort(followHost(cfg.Web.ListenAddress, m.from, m.to))
	_, port, _ = net.SplitHostPort(m.to.web)
	set("web.listen_address", cfg.Web.ListenAddress, net.JoinHostPort(host, port))
	return changed
}

// yamlText edits values in the text of a YAML file. Encoding the file again would lose the operator's layout.
// Each edit is checked by parsing its result. If it has any other effect, as through an anchor, failed is set.
type yamlText struct {
	text   string
	failed bool
}

// setString replaces the value of an existing key, such as cluster.bind_address.
func (y *yamlText) setString(key, value string) {
	before := y.text
	_, node := y.find(key)
	y.replaceScalar(node, value)
	y.expect(before, key, []string{value}, false)
}

// setList makes values the list of a key. Items that stay keep their text. The key's parent must exist.
func (y *yamlText) setList(key string, values []string) {
	before := y.text
	for i := 0; !y.failed; {
		name, list := y.find(key)
		isKept := func(item *yaml.Node) bool { return slices.Contains(values[i:], item.Value) }
		hasNext := func(item *yaml.Node) bool { return i < len(values) && item.Value == values[i] }
		switch items := list.Content; {
		case i > len(items):
			y.failed = true
		case i == len(items) && i == len(values):
			y.expect(before, key, values, true)
			return
		case i == len(items):
			y.appendItem(key, name, list, values[i])
			i++
		case hasNext(items[i]):
			i++
		case i == len(values) || !isKept(items[i]) && slices.ContainsFunc(items[i:], hasNext):
			y.deleteItem(list, items[i])
		default:
			y.replaceScalar(items[i], values[i])
			i++
		}
	}
}

// find returns the name and the value of a key. For a missing key, both are empty nodes.
func (y *yamlText) find(key string) (name, value *yaml.Node) {
	var document yaml.Node
	if yaml.Unmarshal([]byte(y.text), &document) != nil || len(document.Content) == 0 {
		y.failed = true
		return &yaml.Node{}, &yaml.Node{}
	}
	value = document.Content[0]
	for part := range strings.SplitSeq(key, ".") {
		pairs := value.Content
		name, value = &yaml.Node{}, &yaml.Node{}
		for i := 0; i+1 < len(pairs); i += 2 {
			if pairs[i].Value == part {
				name, value = pairs[i], pairs[i+1]
			}
		}
	}
	return name, value
}

// split returns the text before a scalar, the scalar with its quotes, and the text after it.
func (y *yamlText) split(scalar *yaml.Node) (head, token, tail string) {
	quote := map[yaml.Style]string{yaml.SingleQuotedStyle: "'", yaml.DoubleQuotedStyle: `"`}[scalar.Style]
	token = quote + scalar.Value + quote
	head, tail = y.splitAt(scalar)
	tail, found := strings.CutPrefix(tail, token)
	if !found || scalar.Kind != yaml.ScalarNode {
		y.failed = true
	}
	return head, token, tail
}

// splitAt returns the text before a node, and the rest.
func (y *yamlText) splitAt(node *yaml.Node) (head, tail string) {
	lines := strings.SplitAfter(y.text, "\n")
	if node.Line < 1 || node.Line > len(lines) || node.Column > len([]rune(lines[node.Line-1])) {
		y.failed = true
		return y.text, ""
	}
	offset := len(strings.Join(lines[:node.Line-1], "")) + len(string([]rune(lines[node.Line-1])[:node.Column-1]))
	return y.text[:offset], y.text[offset:]
}

// plainAddress matches the addresses that need no quotes.
var plainAddress = regexp.MustCompile(`^\w[\w.-]*:\d+$`)

// quoteLike returns value in the style of another scalar.
func quoteLike(other *yaml.Node, value string) string {
	switch {
	case other.Style == yaml.SingleQuotedStyle:
		return "'" + value + "'"
	case other.Style == 0 && plainAddress.MatchString(value):
		return value
	}
	return strconv.Quote(value)
}

func (y *yamlText) replaceScalar(scalar *yaml.Node, value string) {
	head, _, tail := y.split(scalar)
	y.text = head + quoteLike(scalar, value) + tail
}

// appendItem adds value to a list, which may be empty or missing.
func (y *yamlText) appendItem(key string, name, list *yaml.Node, value string) {
	switch {
	case name.Line == 0:
		dot := strings.LastIndex(key, ".")
		parentName, parent := y.find(key[:dot])
		if len(parent.Content) == 0 {
			y.failed = true
			return
		}
		indent := strings.Repeat(" ", parent.Content[0].Column-1)
		y.insertLines(parentName, indent+key[dot+1:]+":", indent+"  - "+quoteLike(name, value))
	case list.Style == yaml.FlowStyle && len(list.Content) == 0:
		head, tail := y.splitAt(list)
		y.text = head + strings.Replace(tail, "[", "["+strconv.Quote(value), 1)
	case len(list.Content) == 0:
		y.insertLines(name, strings.Repeat(" ", name.Column+1)+"- "+quoteLike(name, value))
	case list.Style == yaml.FlowStyle:
		last := list.Content[len(list.Content)-1]
		head, token, tail := y.split(last)
		y.text = head + token + ", " + quoteLike(last, value) + tail
	default:
		last := list.Content[len(list.Content)-1]
		y.insertLines(last, strings.Repeat(" ", list.Column-1)+"- "+quoteLike(last, value))
	}
}

// insertLines adds lines after the line of a node.
func (y *yamlText) insertLines(after *yaml.Node, added ...string) {
	head, tail := y.splitAt(after)
	rest, tail, _ := strings.Cut(tail, "\n")
	end := lineEnd(y.text)
	y.text = head + strings.TrimSuffix(rest, "\r") + end + strings.Join(added, end) + end + tail
}

func lineEnd(text string) string {
	if strings.Contains(text, "\r\n") {
		return "\r\n"
	}
	return "\n"
}

var (
	commaAfter  = regexp.MustCompile(`^[ \t]*,[ \t]*`)
	commaBefore = regexp.MustCompile(`,[ \t]*$`)
)

// deleteItem deletes an item of a list. A comment on its line stays.
func (y *yamlText) deleteItem(list, item *yaml.Node) {
	head, _, tail := y.split(item)
	start := strings.LastIndex(head, "\n") + 1
	rest, following, _ := strings.Cut(tail, "\n")
	switch {
	case list.Style == yaml.FlowStyle && commaAfter.MatchString(tail):
		y.text = head + commaAfter.ReplaceAllString(tail, "")
	case list.Style == yaml.FlowStyle:
		y.text = commaBefore.ReplaceAllString(head, "") + tail
	case strings.TrimSpace(rest) == "":
		y.text = head[:start] + following
	default:
		y.text = strings.TrimRight(head, "- \t") + strings.Repeat(" ", list.Column-1) + strings.TrimLeft(tail, " \t")
	}
}

// expect sets failed unless the text means the same as before, except that key has the given value or list.
func (y *yamlText) expect(before, key string, values []string, isList bool) {
	var want, got map[string]any
	if yaml.Unmarshal([]byte(before), &want) != nil || yaml.Unmarshal([]byte(y.text), &got) != nil {
		y.failed = true
		return
	}
	_, node := y.find(key)
	actual := []string{node.Value}
	if isList {
		actual = nil
		_ = node.Decode(&actual) // anything but a list of strings differs from values
	}
	section, name, _ := strings.Cut(key, ".")
	for _, file := range []map[string]any{want, got} {
		keys, _ := file[section].(map[string]any)
		delete(keys, name)
	}
	if !slices.Equal(actual, values) || !reflect.DeepEqual(got, want) {
		y.failed = true
	}
}
