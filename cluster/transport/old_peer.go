package transport

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
)

// Release 0.1.0 has another handshake, so its nodes cannot be in a cluster with later ones. This file only recognizes
// them. Their messages are oldMagic, the version 1, a length of 4 bytes in big endian, and that much JSON.
const oldMagic = "HLDR"

// ErrOldPeer means that the other end of a connection is a node of release 0.1.0.
var ErrOldPeer = errors.New("another node runs highlander 0.1.0 (79c27bd), which cannot be upgraded node by node: " +
	"stop all nodes first, then start the new version on all of them, with their data directories")

func beginsWithOldMagic(r io.Reader) bool {
	magic := make([]byte, len(oldMagic))
	_, err := io.ReadFull(r, magic)
	return err == nil && string(magic) == oldMagic
}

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

// isOldPeer reports whether a node of 0.1.0 listens at the address. Such a node closes the connection after today's
// greeting, and responds to its own.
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
	// A later release refuses this greeting in the old format too. But it would not have closed the first connection
	// without a word, unless it was just stopping; its refusal tells it apart.
	const accepted = `{"accepted":true`
	response := make([]byte, len(oldMagic)+5+len(accepted))
	if writeOldFrame(conn, `{"stream":"hello"}`) != nil {
		return false
	}
	_, err = io.ReadFull(conn, response)
	return err == nil && string(response[:len(oldMagic)]) == oldMagic && string(response[len(oldMagic)+5:]) == accepted
}
