package transport

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
)

// Release 0.1.0 uses a different handshake, so its nodes cannot share a cluster with newer nodes. This file only
// recognizes them. Their messages consist of oldMagic, the version 1, a 4-byte big-endian length, and that many bytes
// of JSON.
const oldMagic = "HLDR"

// ErrOldPeer means that the other end of a connection is a node of release 0.1.0.
var ErrOldPeer = errors.New("another node runs highlander 0.1.0 (79c27bd), which cannot be upgraded node by node: " +
	"stop all nodes first, then start the new version on all of them, with their data directories")

// beginsWithOldMagic reads the first bytes from r, and reports whether they begin a handshake message of release 0.1.0.
func beginsWithOldMagic(r io.Reader) bool {
	magic := make([]byte, len(oldMagic))
	_, err := io.ReadFull(r, magic)
	return err == nil && string(magic) == oldMagic
}

// writeOldFrame writes a JSON text as a handshake message of release 0.1.0: oldMagic, the version 1, the length, and
// the text.
func writeOldFrame(w io.Writer, text string) error {
	frame := binary.BigEndian.AppendUint32([]byte(oldMagic+"\x01"), uint32(len(text)))
	_, err := w.Write(append(frame, text...))
	return err
}

// refuseOldPeer gives a node of 0.1.0 the reason in its own format, so that its log shows what to do.
func refuseOldPeer(w io.Writer) error {
	return writeOldFrame(w, `{"accepted":false,"reason":"the node there runs a later release than 0.1.0: `+
		`stop all nodes, then start the new version on all of them"}`)
}

// isOldPeer reports whether a 0.1.0 node listens at the address. Such a node closes the connection when it receives the
// current greeting, but responds to the old one.
func (d *Dialer) isOldPeer(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := d.opts.DialNet(ctx, address)
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn := raw
	if d.tls != nil {
		config, err := d.tls.currentConfig()
		if err != nil {
			return false
		}
		conn = tls.Client(raw, config)
	}
	// A newer node also responds to this greeting in the old format, but with a refusal. It would have closed the first
	// connection silently only if it was stopping. So only an acceptance identifies a 0.1.0 node.
	const accepted = `{"accepted":true`
	response := make([]byte, len(oldMagic)+5+len(accepted))
	if writeOldFrame(conn, `{"stream":"hello"}`) != nil {
		return false
	}
	_, err = io.ReadFull(conn, response)
	return err == nil && string(response[:len(oldMagic)]) == oldMagic && string(response[len(oldMagic)+5:]) == accepted
}
