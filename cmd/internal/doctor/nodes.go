package doctor

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	promconfig "github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// doctorTimeout bounds each network request of the doctor. A test sample may take twice as long.
const doctorTimeout = 5 * time.Second

// checkNodes checks that the nodes in cluster.join respond, and that the list names this node exactly once.
func (d *doctor) checkNodes() {
	var own []string
	for _, address := range d.config.Cluster.Join {
		if d.isThisMachine(address) {
			own = append(own, address)
		} else if err := d.dialNode(address); errors.Is(err, errCertificate) {
			d.addFinding(api.Critical, fmt.Sprintf("node %s has %s", address, err),
				"The CA file of every node must contain the CA of every other node. While a CA is being replaced, include both.")
		} else if errors.Is(err, errHandshake) {
			d.addFinding(api.Critical, fmt.Sprintf("node %s accepts connections, but %s", address, err),
				"Compare cluster.tls on both nodes. See that node's log for details.")
		} else if err != nil && d.isNoMember(address) {
			d.addFinding(api.Critical, fmt.Sprintf("node %s is not a member of the cluster, and is unreachable: %s", address, err),
				"If it was removed, remove it from cluster.join on every node, and reload. If it is a new node, start it.")
		} else if _, isLookup := errors.AsType[*net.DNSError](err); isLookup {
			d.addFinding(api.Critical, fmt.Sprintf("node %s cannot be found: %s", address, err), "Fix the name in DNS, or in cluster.join.")
		} else if err != nil {
			d.addFinding(api.Critical, fmt.Sprintf("node %s is unreachable: %s", address, err),
				"Start highlander there, and check that this machine can reach the port. If the node has moved, update cluster.join.")
		} else {
			d.addFinding(Fine, "node "+address+" is reachable", "")
			host, _, _ := net.SplitHostPort(address)
			_, port, _ := net.SplitHostPort(d.config.Web.ListenAddress) // the other node may use another web port; then its clock is not checked
			date, _ := d.askHealth("http://"+net.JoinHostPort(host, port)+d.config.Web.PathPrefix(), new(promconfig.ProxyConfig))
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

// isNoMember reports whether an unreachable address in cluster.join certainly does not belong to a member of the
// running cluster. That requires cluster.join to have more addresses than the cluster has members. cluster.join may use
// another name for a member than the cluster does. So the result is also false if some unreachable member is not listed
// under its own address, because it could be this one.
func (d *doctor) isNoMember(address string) bool {
	members := d.in.Status.Cluster.Nodes
	if len(members) == 0 || len(members) >= len(d.config.Cluster.Join) {
		return false
	}
	return !slices.ContainsFunc(members, func(m api.MemberStatus) bool {
		mayHaveOtherName := !m.Reachable && !slices.Contains(d.config.Cluster.Join, m.Address)
		return m.Address == address || mayHaveOtherName
	})
}

// isThisMachine reports whether an address of cluster.join belongs to this node. It looks up a host name and compares
// its IP addresses with those of this machine.
func (d *doctor) isThisMachine(address string) bool {
	own := d.config.Cluster
	if address == own.AdvertiseAddress || address == own.BindAddress {
		return true
	}
	host, port, _ := net.SplitHostPort(address)
	ownHost, ownPort, _ := net.SplitHostPort(own.BindAddress)
	if port != ownPort {
		return false
	}
	ips, _ := net.DefaultResolver.LookupHost(d.ctx, host)       // an unknown host name gives no IP address
	if ownHost != "" && !net.ParseIP(ownHost).IsUnspecified() { // another node may listen on another address of this machine
		bound, _ := net.DefaultResolver.LookupHost(d.ctx, ownHost)
		return slices.ContainsFunc(bound, func(ip string) bool { return slices.Contains(ips, ip) })
	}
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

// refusalWithin is how long the doctor waits for a node to refuse its certificate. In TLS 1.3, the refusal arrives
// after the handshake.
const refusalWithin = 300 * time.Millisecond

// dialNode connects to the cluster port of another node. With TLS, this node's CA must have signed the certificate of
// the other node. Host names are not compared: the nodes do not compare them either.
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

// listWitnesses names the witnesses of the cluster. A witness never delivers, and may have neither credentials for the
// destinations nor a route to them.
func (d *doctor) listWitnesses() {
	for _, m := range d.in.Status.Cluster.Nodes {
		isChecked := m.UUID == d.in.Status.Node.UUID && d.config.Node.Witness
		if m.Witness && !isChecked {
			d.addFinding(Fine, m.ID+" is a witness: it votes, but keeps no backlog", "")
		}
	}
	if d.config.Node.Witness {
		d.addFinding(Fine, "this node is a witness, and never delivers; to test the destinations, run doctor on a full node", "")
	}
}

// answerBytesMax bounds how much of a status document is read.
const answerBytesMax = 64 << 20

// isOwnCluster reports whether the highlander at a URL belongs to the cluster of the running node. A destination with
// that URL would send the cluster's samples back to it.
func (d *doctor) isOwnCluster(base string, proxy *promconfig.ProxyConfig) bool {
	response, err := doctorClient(proxy).Get(base + "/api/v1/status")
	if err != nil {
		return false
	}
	defer response.Body.Close()
	var doc api.Document
	err = json.NewDecoder(io.LimitReader(response.Body, answerBytesMax)).Decode(&doc)
	return err == nil && d.cluster != "" && doc.Cluster.UUID == d.cluster
}

// doctorClient returns a client that uses only the given proxy. The node also ignores http_proxy, unless a destination
// has proxy_from_environment.
func doctorClient(proxy *promconfig.ProxyConfig) *http.Client {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: proxy.Proxy(), ProxyConnectHeader: proxy.GetProxyConnectHeader()}
	return &http.Client{Timeout: doctorTimeout, Transport: transport}
}

// askHealth asks an HTTP server for /-/healthy. It returns the server's time, and whether the server is highlander. The
// time is zero if the response may be an error page of the proxy.
func (d *doctor) askHealth(base string, proxy *promconfig.ProxyConfig) (date time.Time, isHighlander bool) {
	response, err := doctorClient(proxy).Get(base + "/-/healthy")
	if err != nil {
		return date, false
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK || response.TLS != nil || !usesProxy(proxy, response.Request) {
		date, _ = http.ParseTime(response.Header.Get("Date"))
	}
	text, _ := io.ReadAll(io.LimitReader(response.Body, 100))
	return date, strings.HasPrefix(string(text), "highlander is healthy")
}

func usesProxy(proxy *promconfig.ProxyConfig, r *http.Request) bool {
	find := proxy.Proxy()
	if find == nil {
		return false
	}
	address, err := find(r)
	return err == nil && address != nil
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
