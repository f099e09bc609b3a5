package transport_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highlander-io/highlander/cluster/transport"
	"github.com/highlander-io/highlander/test/expect"
)

const strangerEnv = "CLUSTER_TEST_STRANGER" // what the process of another user is to knock at

// A process of another user gets nothing from the cluster port, with or without a key of its own, although it can list the data directory.
// The same program has full access when it runs as the node's user.
func TestAnotherUserAtThePort(t *testing.T) {
	if at := os.Getenv(strangerEnv); at != "" {
		keyless := newTestDialer(t, insecure)
		for _, g := range everyGreeting() {
			for _, d := range []*transport.Dialer{newTestDialer(t, nil), keyless} {
				fmt.Printf("%s, key %v: %v\n", g.Stream, d != keyless, greet(t, d, at, g))
			}
		}
		return
	}
	if os.Getuid() != 0 {
		expect.Missing(t, "only root can start a process of another user")
	}
	dir := t.TempDir()
	port := listen(t, func(o *transport.Options) { o.Dir = dir })
	expect.NoError(t, os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755))
	for _, uid := range []uint32{0, 65534} {
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^TestAnotherUserAtThePort$")
		cmd.Env = []string{"TMPDIR=/tmp", strangerEnv + "=" + port.BoundAddress()}
		cmd.Dir = "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		let, denied, unproved := bytes.Count(out, []byte("key true: <nil>")), bytes.Count(out, []byte("permission denied")), bytes.Count(out, []byte("did not authenticate"))
		if uid == 0 && let != 4 || uid != 0 && (let != 0 || denied != 4) || unproved != 4 {
			t.Errorf("user %d: let in %d times, could not read the key %d times, gave no proof %d times\n%s", uid, let, denied, unproved, out)
		}
	}
}

// dialerIn returns a dialer with this data directory, and the key that the directory holds afterwards.
func dialerIn(t *testing.T, dir string) (d *transport.Dialer, key []byte) {
	d = newTestDialer(t, func(o *transport.DialOptions) { o.Dir = dir })
	return d, expect.Value(os.ReadFile(filepath.Join(dir, transport.KeyFile)))
}

// proofInput has all values that a proof depends on.
type proofInput struct {
	key                               []byte
	role, diallingNonce, dialledNonce string
	diallingEnd, dialledEnd           net.Addr
}

func (p proofInput) mac() []byte {
	h := hmac.New(sha256.New, p.key)
	fmt.Fprintf(h, "%s %s %s %s %s", p.role, p.diallingNonce, p.dialledNonce, p.diallingEnd, p.dialledEnd)
	return h.Sum(nil)
}

// The port refuses every proof that a stranger can send without reading the key.
func TestProofsWithoutTheKeyAreRefused(t *testing.T) {
	portDir, ownDir := t.TempDir(), t.TempDir()
	_, portKey := dialerIn(t, portDir)
	_, ownKey := dialerIn(t, ownDir)
	port := listen(t, func(o *transport.Options) { o.Dir = portDir })
	prove := func(makeProof func(proofInput) []byte) wireMessage {
		conn := expect.Value(net.Dial("tcp", port.BoundAddress()))
		defer conn.Close()
		send(conn, wireMessage{Stream: "proof", Nonce: "mine", Dir: ownDir})
		theirs := receive(conn).Proof
		expect.Equal(t, "the port begins its proof", theirs != nil, true)
		send(conn, wireMessage{MAC: makeProof(proofInput{portKey, "dialling", "mine", theirs.Nonce, conn.LocalAddr(), conn.RemoteAddr()})})
		return receive(conn)
	}
	if a := prove(proofInput.mac); a.Refusal != "" || a.Proof == nil || a.Proof.MAC == nil {
		t.Errorf("the right proof: answer %+v", a)
	}
	elsewhere := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
	for name, forge := range map[string]func(proofInput) []byte{
		"nothing":            func(proofInput) []byte { return nil },
		"another key":        func(p proofInput) []byte { p.key = ownKey; return p.mac() },
		"no key":             func(p proofInput) []byte { p.key = nil; return p.mac() },
		"the other role":     func(p proofInput) []byte { p.role = "dialled"; return p.mac() },
		"an old nonce":       func(p proofInput) []byte { p.dialledNonce = rand.Text(); return p.mac() },
		"another connection": func(p proofInput) []byte { p.diallingEnd = elsewhere; return p.mac() },
	} {
		if a := prove(forge); !strings.Contains(a.Refusal, "authentication failed") || a.Proof != nil {
			t.Errorf("%s: answer %+v", name, a)
		}
	}
}

// greetImpostor dials a stranger that names dir as its directory and sends the dialer's proof back. usedKey says whether key made that
// proof.
func greetImpostor(t *testing.T, d *transport.Dialer, dir string, key []byte) (usedKey bool, err error) {
	err = greetStranger(t, d, func(conn net.Conn) {
		nonce := receive(conn).Nonce
		send(conn, wireMessage{Proof: &wireMessage{Nonce: nonce, Dir: dir}})
		theirs := receive(conn)
		send(conn, wireMessage{Proof: &theirs})
		usedKey = bytes.Equal(theirs.MAC, proofInput{key, "dialling", nonce, nonce, conn.RemoteAddr(), conn.LocalAddr()}.mac())
	})
	return usedKey, err
}

// A stranger listens on the address of a node. The dialer refuses its answer, whatever directory the stranger names.
func TestStrangerCannotPassForANode(t *testing.T) {
	ownDir, otherDir := t.TempDir(), t.TempDir()
	d, _ := dialerIn(t, ownDir)
	dialerIn(t, otherDir)
	for _, dir := range []string{ownDir, otherDir} {
		_, err := greetImpostor(t, d, dir, nil)
		expect.Error(t, err, nil, "the remote node failed authentication")
	}
}

// The other side names the directory of the key, and may be a stranger. So a node reads only a regular key file in an absolute
// directory. A node replaces any other file in its own directory by a new key, and keeps a good one.
func TestOnlyValidKeyFilesAreRead(t *testing.T) {
	goodDir := t.TempDir()
	d, good := dialerIn(t, goodDir)
	checkRefused := func(t *testing.T, dir string) {
		_, err := greetImpostor(t, d, dir, nil)
		expect.Error(t, err, nil, "cannot read the key of the remote node")
	}
	// startIn starts a node in a directory. It requires that both sides use the key in the file, and returns that key.
	startIn := func(t *testing.T, dir string) string {
		owner, key := dialerIn(t, dir)
		expect.NoError(t, greet(t, owner, listen(t, nil).BoundAddress(), hello))
		usedKey, _ := greetImpostor(t, d, dir, key)
		expect.Equal(t, "another node uses the key", usedKey, true)
		return string(key)
	}
	expect.Equal(t, "key after a restart", startIn(t, goodDir), string(good))
	write := func(text []byte, mode os.FileMode) func(string) error {
		return func(path string) error { return os.WriteFile(path, text, mode) }
	}
	for name, spoil := range map[string]func(path string) error{
		"none":     func(string) error { return nil },
		"a pipe":   func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"a link":   func(path string) error { return os.Symlink(filepath.Join(goodDir, transport.KeyFile), path) },
		"a folder": func(path string) error { return os.Mkdir(path, 0o700) },
		"a secret": write(bytes.Repeat([]byte("s"), len(good)), 0o600),
		"empty":    write(nil, 0o600),
		"longer":   write(append(good, '\n'), 0o600),
		"public":   write(good, 0o644),
		"enormous": func(path string) error {
			return errors.Join(os.WriteFile(path, good, 0o600), os.Truncate(path, 1<<40))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			expect.NoError(t, spoil(filepath.Join(dir, transport.KeyFile)))
			checkRefused(t, dir)
			expect.Equal(t, "the key is new", startIn(t, dir) != string(good), true)
		})
	}
	t.Chdir(goodDir)
	checkRefused(t, ".")
	checkRefused(t, "")
}

// Two nodes cannot prove their identity to each other. The errors on both nodes say what to configure.
func TestNodesThatGiveNoProof(t *testing.T) {
	open := listen(t, func(o *transport.Options) { o.Insecure = true })
	err := greet(t, newTestDialer(t, nil), open.BoundAddress(), hello)
	expect.Error(t, err, nil, "refused the connection: this node has cluster.insecure and does not authenticate other nodes: set it on all nodes or on none")
	err = greet(t, newTestDialer(t, insecure), listen(t, nil).BoundAddress(), hello)
	expect.Error(t, err, nil, "configure cluster.tls, or cluster.insecure")
}
