package clusterinit

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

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
	var updates, last []Update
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
		needed, err := plan.updateNodeFile(n)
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
	join := p.updateJoin(cfg.Cluster.Join, p.arrivals()) // the operator may list the others under other names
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
