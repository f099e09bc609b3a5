package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/server"
	"github.com/highlander-io/highlander/config"
)

// packagedConfig is where the packages put the configuration file.
const packagedConfig = "/etc/highlander/highlander.yml"

func doctorCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "doctor", ArgsUsage: "[FILE]", Usage: "check configuration, nodes, clocks and destinations",
		Description: "FILE is a configuration file; without it, that of the node that runs here. Each destination is sent two samples of\n" +
			"the series highlander_doctor: one of now, and one as old as its out_of_order_time_window, or else two hours.\n" +
			"While older samples are still to come, it is sent only one sample of their age. If no node can tell, it is sent\n" +
			"a request without samples.\n" +
			"The exit status is 1 if something is wrong.",
		Flags: adminFlags(
			&cli.StringFlag{Name: "tenant", Usage: "`TENANT` whose samples the destinations are sent (X-Scope-OrgID)"},
			&cli.BoolFlag{Name: "write-samples", Usage: "send samples without a node to ask; a storage may then refuse older ones"},
		),
		Action: p.action(runDoctor),
	}
}

// finding is one result of the doctor's checks.
type finding struct {
	Severity string `json:"severity"` // ok, api.Warning or api.Critical
	Text     string `json:"text"`
	Action   string `json:"action,omitempty"`
}

const fine = "ok"

// doctor checks a configuration, and collects what it finds.
type doctor struct {
	ctx        context.Context
	config     config.Config
	found      []finding
	cluster    string        // UUID of the running node's cluster; empty without a node
	backlogAge time.Duration // age of the oldest samples that the destinations are still to get
	mayWrite   bool          // backlogAge is known, or the operator does not care
	byFlags    []string      // names of the destinations that the running node has from its flags
}

func (d *doctor) addFinding(severity, text, action string) {
	d.found = append(d.found, finding{severity, text, action})
}

func (d *doctor) hasCriticalFinding() bool {
	return slices.ContainsFunc(d.found, func(f finding) bool { return f.Severity == api.Critical })
}

func runDoctor(c *invocation) error {
	if err := c.findNodeByFile(c.Args().First()); err != nil {
		return err
	}
	var doc api.Document
	noNode := c.nodeClient().status(&doc)
	age, isKnown := ageOfPendingSamples(&doc, time.Now())
	d := &doctor{ctx: c.ctx, cluster: doc.Cluster.UUID, backlogAge: age, mayWrite: noNode == nil && isKnown || c.Bool("write-samples")}
	if err := d.checkConfig(c, noNode); err != nil {
		return err
	}
	if !d.hasCriticalFinding() { // with a wrong configuration, errors of the network checks would mislead
		d.checkNodes()
		d.checkDestinations(c.String("tenant"))
	}
	switch {
	case noNode != nil:
		d.addFinding(api.Warning, noNode.Error(), "")
	case len(doc.Problems) == 0:
		d.addFinding(fine, "the cluster has no problems", "")
	default:
		d.addFinding(doc.Problems[0].Severity, "the cluster has "+text.Count(len(doc.Problems), "problem"), "For more: highlander status")
	}
	err := c.out.print(d.found, func() { printFindings(c.out, d.found) })
	if err == nil && d.hasCriticalFinding() {
		return errPrinted
	}
	return err
}

// findNodeByFile lets a configuration file that tells its data directory stand for --config.file, unless a flag names
// the node. Errors in the file are left to checkConfig.
func (c *invocation) findNodeByFile(file string) error {
	if file == "" || c.IsSet("config.file") || c.IsSet("admin.socket") {
		return nil
	}
	getenv, err := c.variablesOfFile()
	if err != nil {
		return err
	}
	dir, err := config.LoadStoragePath(file, getenv)
	if tellsDir := err == nil && cmp.Or(dir, packagedDataDir(file)) != ""; tellsDir {
		return c.Set("config.file", file)
	}
	return nil
}

// sourcesKeep is how long a silent source may still have samples that it has not sent.
const sourcesKeep = 3 * time.Hour

// ageOfPendingSamples returns the age of the oldest samples that are still to come: from a backlog, or from a group that
// is behind. Their timestamps count, not when they were accepted. isKnown is false if the status does not tell.
func ageOfPendingSamples(doc *api.Document, now time.Time) (age time.Duration, isKnown bool) {
	isKnown = !doc.Stale
	for i := range doc.Destinations {
		backlog := &doc.Destinations[i].Backlog
		age = max(age, time.Duration(backlog.OldestSeconds*float64(time.Second)))
		if !backlog.OldestSampleAt.IsZero() {
			age = max(age, now.Sub(backlog.OldestSampleAt))
		} else if backlog.Samples > 0 {
			isKnown = false
		}
	}
	for i := range doc.Groups {
		g := &doc.Groups[i]
		behind := now.Sub(g.NewestSampleAt)
		isSending := len(g.SendingSources(now)) > 0
		if !g.NewestSampleAt.IsZero() && (isSending || behind < sourcesKeep) {
			age = max(age, behind)
		}
	}
	return age, isKnown
}

func printFindings(out *printer, found []finding) {
	marks := map[string]string{fine: "✓ ", api.Warning: "! ", api.Critical: "✗ "}
	colours := map[string]string{fine: green, api.Warning: yellow, api.Critical: red}
	for _, f := range found {
		out.printWrapped(colours[f.Severity], marks[f.Severity], printable(f.Text))
		if f.Action != "" {
			out.printWrapped("", "  → ", printable(f.Action))
		}
	}
}

// checkConfig reads a configuration file and checks it without the network. The file is FILE, else the file of the node that runs on this
// machine, else that of --config.file, else packagedConfig.
func (d *doctor) checkConfig(c *invocation, noNode error) (err error) {
	var inForce api.ConfigInForce
	file := c.Args().First()
	if file == "" && noNode == nil {
		if err := c.nodeClient().get("/v1/config", &inForce); err != nil {
			return err
		}
		file, d.byFlags = inForce.File, inForce.ByFlags
	}
	if file == "" && noNode != nil {
		file = c.flagValue("config.file")
	}
	if _, err := os.Stat(packagedConfig); file == "" && noNode != nil && err == nil {
		file = packagedConfig
	}
	if file == "" && noNode != nil {
		return fmt.Errorf("%w; to check a file, name it: highlander doctor FILE", noNode)
	}
	var warnings, more []config.Warning
	running, _, errRunning := config.Parse([]byte(inForce.YAML)) // the operator has not written this text, so its warnings are left out
	if file == "" {
		d.config, err = running, errRunning
	} else if d.config, warnings, err = c.loadConfig(file, inForce.ExpandsEnv); err == nil {
		d.addFlagsOfNode(&running)
	}
	if err == nil {
		more, err = d.config.Check(c.now())
	}
	for _, w := range append(warnings, more...) {
		d.addFinding(api.Warning, w.String(), "")
	}
	if err == nil {
		d.addFinding(fine, "the configuration is valid: "+d.config.Summary(), "")
		return nil
	}
	for text := range strings.SplitSeq(err.Error(), "\n") {
		d.addFinding(api.Critical, text, "")
	}
	return nil
}

// addFlagsOfNode adds what the running node has from its flags, and what a file often lacks: its own address, and some destinations.
func (d *doctor) addFlagsOfNode(running *config.Config) {
	d.config.Cluster.AdvertiseAddress = cmp.Or(d.config.Cluster.AdvertiseAddress, running.Cluster.AdvertiseAddress)
	for _, r := range running.RemoteWrite {
		isSame := func(other config.RemoteWrite) bool { return other.Name == r.Name }
		if slices.Contains(d.byFlags, r.Name) && !slices.ContainsFunc(d.config.RemoteWrite, isSame) {
			d.config.RemoteWrite = append(d.config.RemoteWrite, r)
		}
	}
}

// doctorTimeout bounds each network request of the doctor. A test sample may take twice as long.
const doctorTimeout = 5 * time.Second

// checkNodes reports nodes of cluster.join that do not answer. It also reports a list that does not name this node exactly once.
func (d *doctor) checkNodes() {
	var own []string
	for _, address := range d.config.Cluster.Join {
		if d.isThisMachine(address) {
			own = append(own, address)
		} else if err := d.dialNode(address); errors.Is(err, errCertificate) {
			d.addFinding(api.Critical, fmt.Sprintf("node %s has %s", address, err),
				"The CA file of every node must have the CA of every other node's certificate: both, while the CA is being replaced.")
		} else if errors.Is(err, errHandshake) {
			d.addFinding(api.Critical, fmt.Sprintf("node %s accepts connections, but %s", address, err),
				"Compare cluster.tls on both nodes. The log of that node says more.")
		} else if _, isLookup := errors.AsType[*net.DNSError](err); isLookup {
			d.addFinding(api.Critical, fmt.Sprintf("node %s cannot be found: %s", address, err), "Fix the name in DNS, or in cluster.join.")
		} else if err != nil {
			d.addFinding(api.Critical, fmt.Sprintf("node %s is unreachable: %s", address, err), "Start highlander there, and check that this machine can reach the port.")
		} else {
			d.addFinding(fine, "node "+address+" is reachable", "")
			host, _, _ := net.SplitHostPort(address)
			_, port, _ := net.SplitHostPort(d.config.Web.ListenAddress) // the other node may use another web port; then its clock is not checked
			date, _ := d.askHealth("http://" + net.JoinHostPort(host, port) + d.config.Web.PathPrefix())
			d.checkClock("node "+address, date)
		}
	}
	switch {
	case len(d.config.Cluster.Join) == 0, len(own) == 1:
	case len(own) == 0:
		d.addFinding(api.Critical, "cluster.join does not name this node", "Give all nodes the same list, with this one in it.")
	default:
		d.addFinding(api.Critical, "cluster.join names this node more than once: "+strings.Join(own, " and "), "List each node once.")
	}
}

// isThisMachine says whether an address of cluster.join belongs to this node. It looks up a host name and compares its IP addresses with
// those of this machine.
func (d *doctor) isThisMachine(address string) bool {
	own := d.config.Cluster
	if address == own.AdvertiseAddress || address == own.BindAddress {
		return true
	}
	host, port, _ := net.SplitHostPort(address)
	if _, ownPort, _ := net.SplitHostPort(own.BindAddress); port != ownPort {
		return false
	}
	ips, _ := net.DefaultResolver.LookupHost(d.ctx, host) // an unknown host name gives no IP address
	interfaces, _ := net.InterfaceAddrs()
	return slices.ContainsFunc(interfaces, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && slices.Contains(ips, network.IP.String())
	})
}

var (
	errCertificate = errors.New("an invalid certificate")
	errHandshake   = errors.New("the TLS handshake fails")
)

// refusalWithin is how long the doctor waits for a node to refuse its certificate, which in TLS 1.3 follows the handshake.
const refusalWithin = 300 * time.Millisecond

// dialNode connects to the cluster port of another node. With TLS, this node's CA must have signed the certificate of the other node.
// Host names are not compared: the nodes do not compare them either.
func (d *doctor) dialNode(address string) error {
	ctx, cancel := context.WithTimeout(d.ctx, doctorTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	files := d.config.Cluster.TLS
	if files == (config.TLS{}) {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	if err != nil {
		return fmt.Errorf("%w: %w", errHandshake, err)
	}
	verify := func(chain [][]byte, _ [][]*x509.Certificate) error {
		if err := files.Verify(chain, time.Now()); err != nil {
			return fmt.Errorf("%w: %w", errCertificate, err)
		}
		return nil
	}
	secured := tls.Client(conn, &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true, VerifyPeerCertificate: verify})
	if err := secured.HandshakeContext(ctx); errors.Is(err, errCertificate) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errHandshake, err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(refusalWithin)) // an error means that the connection is closed, and the read ends
	_, err = secured.Read(make([]byte, 1))
	if alert, is := errors.AsType[*net.OpError](err); is && alert.Op == "remote error" {
		return fmt.Errorf("%w: it refuses this node's certificate: %w", errHandshake, err)
	}
	return nil
}

// isOwnCluster says whether the highlander at a URL belongs to the cluster of the running node.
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

// checkClock reports a clock that differs from this machine's clock. date is the time in an HTTP server's answer; it is zero if there was
// none.
func (d *doctor) checkClock(who string, date time.Time) {
	if off := time.Until(date).Abs(); !date.IsZero() && off > clockMax {
		d.addFinding(api.Warning, fmt.Sprintf("the clock of %s and that of this machine are %s apart", who, text.Duration(off)),
			"Synchronize both clocks with an NTP service such as chrony.")
	}
}

// checkDestinations checks each destination. It must not be highlander itself, its clock must be right, and it must take a new and an old
// sample.
func (d *doctor) checkDestinations(tenant string) {
	if len(d.config.RemoteWrite) == 0 {
		d.addFinding(api.Critical, "there is no destination: writes are rejected", "Add one under remote_write.")
	}
	for i := range d.config.RemoteWrite {
		r := &d.config.RemoteWrite[i]
		isHighlander := false
		if u, err := url.Parse(r.URL); err == nil {
			var date time.Time
			date, isHighlander = d.askHealth(u.Scheme + "://" + u.Host)
			if isHighlander && d.isOwnCluster(u.Scheme+"://"+u.Host) {
				d.addFinding(api.Critical, r.Name+" is highlander itself: "+config.RedactURL(r.URL), "Give it the URL of the storage.")
				continue
			}
			d.checkClock(r.Name, date)
		}
		switch {
		case slices.Contains(d.byFlags, r.Name) && strings.Contains(r.URL, config.URLMask):
			d.addFinding(api.Warning, r.Name+" is not tested: the node does not show the secret in its URL", "Put the destination into a file.")
		case isHighlander: // a sample would make the doctor one of its sources
			d.probeWithoutSamples(r, tenant, finding{fine, " is another highlander, and accepts requests; run doctor there too", ""})
		case !d.mayWrite:
			d.probeWithoutSamples(r, tenant, finding{api.Warning, " accepts requests; no sample was sent, because no node says which ones wait",
				"A new sample can make a storage refuse older ones. Run doctor on a running node, or, if none wait, add --write-samples."})
		case d.backlogAge >= oldBacklog:
			d.probeForBacklog(r, tenant)
		default:
			d.probeDestination(r, tenant)
		}
	}
}

// oldSample is the age of the old test sample. A storage that takes only recent samples refuses it.
const oldSample = 2 * time.Hour

// oldBacklog is the age of a backlog from which the doctor sends no sample with the present time. After that sample, a storage may
// refuse the backlog as too old.
const oldBacklog = 10 * time.Minute

// probeWithoutSamples tests the URL and the credentials of a destination. success is the finding, without the name.
func (d *doctor) probeWithoutSamples(r *config.RemoteWrite, tenant string, success finding) {
	if _, err := d.send(r, tenant, time.Time{}); err != nil {
		d.reportFailedProbe(r, err)
		return
	}
	d.addFinding(success.Severity, r.Name+success.Text, success.Action)
}

// probeForBacklog sends a destination one sample that is as old as the oldest backlog.
func (d *doctor) probeForBacklog(r *config.RemoteWrite, tenant string) {
	switch tooOld, err := d.sendSample(r, tenant, d.backlogAge); {
	case tooOld:
		d.addFinding(api.Warning, fmt.Sprintf("%s refuses a sample as old as those that are still to come: %s", r.Name, err), allowOldSamples)
	case err != nil:
		d.reportFailedProbe(r, err)
	default:
		d.addFinding(fine, r.Name+" accepts a sample as old as those that are still to come; newer ones are not tested meanwhile", "")
		if window := configuredWindow(r); window > 0 {
			d.addFinding(api.Warning, fmt.Sprintf("the out_of_order_time_window of %s is not confirmed for %s", exactly(window), r.Name),
				"That needs a new sample, which could make the storage refuse the backlog. Run doctor again when that is delivered.")
		}
	}
}

// probeDestination sends a destination a new sample, and then an old one. An empty storage would accept a first sample of any age.
func (d *doctor) probeDestination(r *config.RemoteWrite, tenant string) {
	if _, err := d.sendSample(r, tenant, 0); err != nil {
		d.reportFailedProbe(r, err)
		return
	}
	if window := configuredWindow(r); window > 0 {
		d.probeWindow(r, tenant, window)
		return
	}
	switch tooOld, err := d.sendSample(r, tenant, oldSample); {
	case tooOld:
		d.addFinding(api.Warning, fmt.Sprintf("%s accepts samples, but none that are %s old: %s", r.Name, text.Duration(oldSample), err),
			allowOldSamples+" Otherwise it refuses its backlog after a long outage.")
	case err != nil:
		d.addFinding(api.Warning, r.Name+" accepts samples, but fails intermittently: "+err.Error(), "")
	default:
		d.addFinding(fine, r.Name+" accepts samples, including old ones; if it responds before it judges them, as vmagent does, "+
			"its 2xx does not show what is stored", "")
	}
}

const allowOldSamples = "Allow old samples there: out_of_order_time_window in Prometheus and Mimir."

var errNoAnswer = errors.New("no response")

func (d *doctor) sendSample(r *config.RemoteWrite, tenant string, age time.Duration) (tooOld bool, err error) {
	return d.send(r, tenant, time.Now().Add(-age))
}

// send sends a sample with this timestamp, or none for the zero time.
func (d *doctor) send(r *config.RemoteWrite, tenant string, at time.Time) (tooOld bool, err error) {
	ctx, cancel := context.WithTimeoutCause(d.ctx, 2*doctorTimeout, errNoAnswer)
	defer cancel()
	if tooOld, err = server.ProbeDestination(ctx, r, tenant, at); err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return tooOld, err
}

func (d *doctor) reportFailedProbe(r *config.RemoteWrite, err error) {
	if errors.Is(err, errNoAnswer) {
		d.addFinding(api.Critical, r.Name+" is not responding", "Check that it is running, and that this machine can reach "+config.RedactURL(r.URL)+".")
		return
	}
	d.addFinding(api.Critical, r.Name+" is unreachable or refuses writes: "+err.Error(),
		"Check that it is running, and that its url and credentials are correct. If it requires a tenant, name one: --tenant NAME")
}
