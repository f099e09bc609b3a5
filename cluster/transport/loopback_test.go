package transport

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

const strangerEnv = "CLUSTER_TEST_STRANGER" // what the process of another user is to knock at

// A process of another user gets nothing from the cluster port, with or without a key of its own, although it can list the data directory.
// The same program has full access when it runs as the node's user.
func TestAnotherUserAtThePort(t *testing.T) {
	if at := os.Getenv(strangerEnv); at != "" {
		keyless := newTestDialer(t, func(o *DialOptions) { o.Insecure = true })
		for _, g := range everyGreeting() {
			for _, d := range []*Dialer{newTestDialer(t, nil), keyless} {
				fmt.Printf("%s, key %v: %v\n", g.Stream, d.key != nil, greet(t, d, at, g))
			}
		}
		return
	}
	if os.Getuid() != 0 {
		t.Skip("only root can start a process of another user")
	}
	port := listen(t, nil)
	expect.NoError(t, errors.Join(os.Chmod(filepath.Dir(port.key.dir), 0o755), os.Chmod(port.key.dir, 0o755)))
	for _, uid := range []uint32{0, 65534} {
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^TestAnotherUserAtThePort$")
		cmd.Env = []string{"TMPDIR=/tmp", strangerEnv + "=" + port.BoundAddress()}
		cmd.Dir = "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		let, denied, unproved := bytes.Count(out, []byte("key true: <nil>")), bytes.Count(out, []byte("permission denied")), bytes.Count(out, []byte("no proof was given"))
		if uid == 0 && let != 4 || uid != 0 && (let != 0 || denied != 4) || unproved != 4 {
			t.Errorf("user %d: let in %d times, could not read the key %d times, gave no proof %d times\n%s", uid, let, denied, unproved, out)
		}
	}
}

// The port refuses every proof that a stranger can send without reading the key.
func TestProofsWithoutTheKeyAreRefused(t *testing.T) {
	port := listen(t, nil)
	own := newTestDialer(t, nil).key
	forge := func(key []byte, role string, edit func(*session)) func(session) []byte {
		return func(s session) []byte {
			edit(&s)
			return s.makeProof(key, role)
		}
	}
	honest := func(*session) {}
	for name, makeProof := range map[string]func(session) []byte{
		"nothing":            func(session) []byte { return nil },
		"another key":        forge(own.text, roleDialling, honest),
		"no key":             forge(nil, roleDialling, honest),
		"the other role":     forge(port.key.text, roleDialled, honest),
		"an old nonce":       forge(port.key.text, roleDialling, func(s *session) { s.dialledNonce = rand.Text() }),
		"another connection": forge(port.key.text, roleDialling, func(s *session) { s.diallingEnd = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }),
		"":                   forge(port.key.text, roleDialling, honest),
	} {
		conn, err := net.Dial("tcp", port.BoundAddress())
		expect.NoError(t, err)
		theirs, err := exchangeFrames(conn, "port", proof{Stream: streamProof, Nonce: "mine", Dir: own.dir})
		expect.NoError(t, err)
		s := session{"mine", theirs.Proof.Nonce, conn.LocalAddr(), conn.RemoteAddr()}
		a, err := exchangeFrames(conn, "port", proof{MAC: makeProof(s)})
		if name == "" && (err != nil || a.Proof.MAC == nil) || name != "" && (err == nil || !strings.Contains(err.Error(), "wrong proof") || a.Proof.MAC != nil) {
			t.Errorf("%q: answer %+v, error %v", name, a, err)
		}
		conn.Close()
	}
}

// A stranger listens on the address of a node. The dialer refuses its answer, whatever directory the stranger names.
func TestStrangerCannotPassForANode(t *testing.T) {
	own, other := newTestDialer(t, nil), newTestDialer(t, nil)
	for _, dir := range []string{own.key.dir, other.key.dir} {
		here, there := net.Pipe()
		go func() {
			defer there.Close()
			var first, second proof
			_ = readFrame(there, &first)
			_ = writeFrame(there, answer{Proof: proof{Nonce: first.Nonce, Dir: dir}})
			_ = readFrame(there, &second)
			_ = writeFrame(there, answer{Proof: second}) // what else
		}()
		expect.Error(t, own.key.proveTo(here, "there"), nil, "wrong proof")
		here.Close()
	}
}

// The other side names the directory of the key, and may be a stranger. So readKey accepts only a regular key file in an absolute
// directory. A node replaces any other file in its own directory by a new key, and keeps a good one.
func TestOnlyValidKeyFilesAreRead(t *testing.T) {
	good, err := loadKey(t.TempDir())
	expect.NoError(t, err)
	again, err := loadKey(good.dir)
	expect.NoError(t, err)
	if text, err := readKey(good.dir); err != nil || !bytes.Equal(text, good.text) || !bytes.Equal(again.text, good.text) {
		t.Errorf("%q, %q, %v", text, again.text, err)
	}
	write := func(text []byte, mode os.FileMode) func(string) error {
		return func(path string) error { return os.WriteFile(path, text, mode) }
	}
	for name, spoil := range map[string]func(path string) error{
		"none":     func(string) error { return nil },
		"a pipe":   func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"a link":   func(path string) error { return os.Symlink(filepath.Join(good.dir, keyFile), path) },
		"a folder": func(path string) error { return os.Mkdir(path, 0o700) },
		"a secret": write(bytes.Repeat([]byte("s"), keyBytes), 0o600),
		"empty":    write(nil, 0o600),
		"longer":   write(append(good.text, '\n'), 0o600),
		"public":   write(good.text, 0o644),
		"enormous": func(path string) error {
			return errors.Join(os.WriteFile(path, good.text, 0o600), os.Truncate(path, 1<<40))
		},
	} {
		dir := t.TempDir()
		expect.NoError(t, spoil(filepath.Join(dir, keyFile)))
		if text, err := readKey(dir); err == nil {
			t.Errorf("%s: read %q", name, text)
		}
		made, err := loadKey(dir)
		expect.NoError(t, err)
		if text, err := readKey(dir); err != nil || !bytes.Equal(text, made.text) || bytes.Equal(text, good.text) {
			t.Errorf("%s was replaced by %q, %v", name, text, err)
		}
	}
	for _, dir := range []string{".", ""} {
		if text, err := readKey(dir); err == nil {
			t.Errorf("%q: read %q", dir, text)
		}
	}
}

// Two nodes cannot prove their identity to each other. The errors on both nodes say what to configure.
func TestNodesThatGiveNoProof(t *testing.T) {
	insecure := newTestDialer(t, func(o *DialOptions) { o.Insecure = true })
	open := listen(t, func(o *Options) { o.Insecure = true })
	expect.Error(t, greet(t, newTestDialer(t, nil), open.BoundAddress(), Greeting{Stream: StreamHTTP}), nil, "refused the connection: this node has cluster.insecure and takes no proof: set it on all nodes or on none")
	expect.Error(t, greet(t, insecure, listen(t, nil).BoundAddress(), Greeting{Stream: StreamHTTP}), nil, "configure cluster.tls, or cluster.insecure")
}
