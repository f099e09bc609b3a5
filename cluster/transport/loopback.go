package transport

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Without TLS, nodes talk only to nodes of the same user on the same machine. Each node has a loopback key: a file in its data directory
// that only its user can read. Before the greeting, each side proves that it has read the other's key:
//
//	dialling   nonce, data directory
//	dialled    nonce, data directory
//	dialling   HMAC-SHA256 under the key of the dialled node
//	dialled    HMAC-SHA256 under the key of the dialling node
//
// An HMAC covers the role of the node that makes it, both nonces, and both ends of the connection:
//   - The nonces are new for each connection, so an old proof is worth nothing.
//   - The role keeps a node's own proof from being sent back to it.
//   - The ends keep a stranger from relaying proofs between two nodes: it would need a second connection, and no two
//     connections have the same ends.
//
// The dialled node reads the other's key only after the dialling node has proved itself. The dialling node must read a key earlier, in a
// directory that a stranger may have named. So readKey returns nothing but a loopback key.
const (
	keyFile  = "loopback.key"
	keyTitle = "highlander loopback key "
	keyBytes = len(keyTitle) + 26 // length of a loopback key: the title and 26 random characters from rand.Text
)

const (
	roleDialling = "dialling"
	roleDialled  = "dialled"
)

// proofHint says what to change if a proof by loopback keys fails. Each error about such a proof ends with this text.
const proofHint = "without cluster.tls, nodes must run as the same user, see the same files and connect directly; " +
	"configure cluster.tls, or cluster.insecure if everybody who can connect is trusted, on all nodes"

// loopbackKey is a secret in this node's data directory. Another node on this machine proves that it can read the secret.
type loopbackKey struct {
	dir  string // absolute path of the data directory
	text []byte
}

// proof is a message of the handshake with loopback keys. Each node sends two: the first has Nonce and Dir, the second has MAC.
type proof struct {
	Stream Stream `json:"stream,omitempty"` // always streamProof; only in the first message of the dialling node
	Nonce  string `json:"nonce,omitempty"`
	Dir    string `json:"data_directory,omitempty"`
	MAC    []byte `json:"mac,omitempty"`
}

// loadKey reads the loopback key in a data directory. If there is none, or other users can read it, loadKey makes a new one.
func loadKey(dir string) (*loopbackKey, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if text, err := readKey(dir); err == nil {
		return &loopbackKey{dir, text}, nil
	}
	path := filepath.Join(dir, keyFile)
	text := []byte(keyTitle + rand.Text())
	if err = os.Remove(path); err == nil || errors.Is(err, os.ErrNotExist) {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	return &loopbackKey{dir, text}, nil
}

// readKey reads the loopback key in a directory. A stranger may have named that directory. So readKey follows no link, does not wait for a
// pipe, and returns nothing but a key.
func readKey(dir string) ([]byte, error) {
	path := filepath.Join(dir, keyFile)
	if !filepath.IsAbs(path) {
		return nil, fmt.Errorf("data directory %q: want an absolute path", dir)
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	text := make([]byte, keyBytes)
	if info.Mode().IsRegular() && info.Mode().Perm()&0o077 == 0 && info.Size() == int64(keyBytes) {
		_, err = io.ReadFull(f, text)
	}
	if err == nil && !bytes.HasPrefix(text, []byte(keyTitle)) {
		err = fmt.Errorf("%s is not a key that only its owner can read", path)
	}
	return text, err
}

// session holds what both nodes know about one connection. It is different for each connection, so no proof can be used twice.
type session struct {
	diallingNonce, dialledNonce string
	diallingEnd, dialledEnd     net.Addr
}

// makeProof returns the HMAC with which the node in the given role proves that it has read a key.
func (s session) makeProof(key []byte, role string) []byte {
	h := hmac.New(sha256.New, key)
	fmt.Fprintf(h, "%s %s %s %s %s", role, s.diallingNonce, s.dialledNonce, s.diallingEnd, s.dialledEnd)
	return h.Sum(nil)
}

// proveTo does the dialling node's part of the proof by loopback keys.
func (k *loopbackKey) proveTo(conn net.Conn, address string) error {
	own := proof{Stream: streamProof, Nonce: rand.Text(), Dir: k.dir}
	a, err := exchangeFrames(conn, address, own)
	if err != nil {
		return err
	}
	key, err := readKey(a.Proof.Dir)
	if err != nil {
		return fmt.Errorf("%s: cannot read the key of the remote node: %w; %s", address, err, proofHint)
	}
	s := session{own.Nonce, a.Proof.Nonce, conn.LocalAddr(), conn.RemoteAddr()}
	a, err = exchangeFrames(conn, address, proof{MAC: s.makeProof(key, roleDialling)})
	if err == nil && !hmac.Equal(a.Proof.MAC, s.makeProof(k.text, roleDialled)) {
		err = fmt.Errorf("%s: the remote node failed authentication; %s", address, proofHint)
	}
	return err
}

// demandProof does the dialled node's part of the proof by loopback keys. The dialling node gets the text of its errors.
func (k *loopbackKey) demandProof(conn net.Conn) error {
	var theirs, second proof
	if err := readFrame(conn, &theirs); err != nil {
		return err
	}
	if theirs.Stream != streamProof {
		return errors.New("the connecting node did not authenticate; " + proofHint)
	}
	own := proof{Nonce: rand.Text(), Dir: k.dir}
	if err := writeFrame(conn, answer{Proof: own}); err != nil {
		return err
	}
	if err := readFrame(conn, &second); err != nil {
		return err
	}
	s := session{theirs.Nonce, own.Nonce, conn.RemoteAddr(), conn.LocalAddr()}
	if !hmac.Equal(second.MAC, s.makeProof(k.text, roleDialling)) {
		return errors.New("authentication failed; " + proofHint)
	}
	key, err := readKey(theirs.Dir)
	if err != nil {
		return fmt.Errorf("cannot read the key of the connecting node: %w; %s", err, proofHint)
	}
	return writeFrame(conn, answer{Proof: proof{MAC: s.makeProof(key, roleDialled)}})
}
