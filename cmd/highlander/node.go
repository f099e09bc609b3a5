package main

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/apiclient"
)

const (
	// joinTimeout bounds `cluster join`, which waits until the new node has the whole log.
	joinTimeout = 11 * time.Minute
	joinPath    = "/v1/cluster/join"
)

// nodeClient is the client of the node that a command's flags name.
type nodeClient struct {
	*apiclient.Client
	ctx     context.Context // ends with the command, and then cancels its requests
	command *cli.Context
	socket  string // path of the admin socket; empty for a web port
	unfit   error  // why this command cannot reach the node that its flags name; nil if it can
}

// nodeClient returns a client for the node that the flags name. Flags beat environment variables. Among each of these, the URL beats the
// admin socket, and the admin socket beats the data directory.
func (c *invocation) nodeClient() *nodeClient {
	n := &nodeClient{ctx: c.ctx, command: c.Context}
	base, origin := c.lookupFlag("url")
	namesDir := c.IsSet("storage.path") || c.IsSet("config.file")
	if base != "" && (c.IsSet("url") || !namesDir && !c.IsSet("admin.socket")) {
		n.Client = apiclient.ForWebPort(base)
		if collectFlags(c.Command)["url"] == nil { // the node on this machine must not get a command that is meant for another node
			n.unfit = usageErrorf(c.Context, "%s names the web port of a node, but this command needs the admin socket: run it on that node, with --storage.path DIR", origin)
		}
		return n
	}
	socket := c.flagValue("admin.socket")
	if socket == "" || namesDir && !c.IsSet("admin.socket") {
		dir, err := c.dataDir()
		socket, n.unfit = api.AdminSocket(dir), err
	}
	elsewhere := "run this command on a machine with a node"
	if collectFlags(c.Command)["url"] != nil {
		elsewhere = "ask another machine's node with --url http://n1:6745"
	}
	n.socket = socket
	n.Client = apiclient.ForSocket(socket, elsewhere)
	n.IsUnattended = c.Bool("unattended")
	return n
}

// status reads the node's status document into result.
func (n *nodeClient) status(result any) error { return n.read("/v1/status", result) }

// read reads a document that both the admin socket and the web port serve. path is that of the socket.
func (n *nodeClient) read(path string, result any) error {
	if n.IsWeb() {
		path = "/api" + path
	}
	return n.get(path, result)
}

func (n *nodeClient) get(path string, result any) error {
	return n.sendRequest(path, nil, result)
}

// post sends an admin command, and reads the answer into result unless result is nil.
func (n *nodeClient) post(path string, command, result any) error {
	body, err := json.Marshal(command)
	if err != nil {
		return err
	}
	return n.sendRequest(path, body, result)
}

func (n *nodeClient) sendRequest(path string, body []byte, result any) error {
	if n.unfit != nil {
		return n.unfit
	}
	timeout := apiclient.Timeout
	switch path {
	case joinPath:
		timeout = joinTimeout
	case api.ReplayPath:
		timeout = planTimeout
	}
	err := n.Do(n.ctx, apiclient.Request{Path: path, Body: body, Timeout: timeout}, result)
	if errors.Is(err, apiclient.ErrBadURL) {
		return usageErrorf(n.command, "--url: %s", err)
	}
	return err
}
