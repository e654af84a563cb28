// Package badclient has badly configured MySQL clients. None of their logins succeeds.
package badclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wiretest"
)

// Fault is what a client does wrong after the greeting.
type Fault string

// The faults. NoPublicKey needs an account whose password MySQL has not cached.
const (
	NoPublicKey      Fault = "no TLS and no public key"
	UnknownPlugin    Fault = "unknown plugin"
	UnknownPluginTLS Fault = "unknown plugin with TLS"
	FailedTLS        Fault = "failed TLS handshake"
	Silent           Fault = "says nothing"
	Garbage          Fault = "garbage"
	WrongPassword    Fault = "wrong password"
)

const (
	maxPacket = 1 << 16
	// silence is how long a Silent client stays at least.
	silence = 20 * time.Millisecond
)

// Client is a client with one fault.
type Client struct {
	Fault Fault
	User  string
	// Stalls means that it stays connected instead of giving up.
	Stalls bool
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

// Try connects once. It returns nil if it has reached a server, and has then failed in its own way.
func (b Client) Try(ctx context.Context, address string) error {
	if b.Fault == WrongPassword {
		return b.tryPassword(ctx, address)
	}
	socket, err := b.Dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = socket.Close() }()
	c := wire.NewConn(socket, 0, 0)
	defer c.CloseOn(ctx)()
	greeting, err := c.ReadPacket(maxPacket)
	if err != nil {
		return err
	}
	if _, err := wire.ParseGreeting(greeting); err != nil {
		return err
	}
	if err := b.act(ctx, socket, c); err != nil {
		return err
	}
	if b.Stalls {
		_, _ = io.Copy(io.Discard, socket) // until either side closes it
	}
	return nil
}

func (b Client) tryPassword(ctx context.Context, address string) error {
	c, err := wire.Dial(ctx, wire.ClientConfig{
		Address: address, Dial: b.Dial, User: b.User, Password: []byte("wrong"), TLSMode: wire.TLSPreferred,
	})
	switch {
	case err == nil:
		return errors.Join(errors.New("the server accepts a wrong password"), c.Close())
	case wire.IsCode(err, wire.ErAccessDenied):
		return nil
	}
	return err
}

// act does what a driver with the fault does before it gives up.
func (b Client) act(ctx context.Context, socket net.Conn, c *wire.Conn) (err error) {
	switch b.Fault {
	case NoPublicKey:
		err = b.begin(c, 0, "caching_sha2_password")
	case UnknownPlugin:
		err = b.begin(c, 0, "unknown_password")
	case UnknownPluginTLS:
		if err := send(c, head(wire.ClientSSL)); err != nil {
			return err
		}
		c = wire.NewConn(tls.Client(socket, &tls.Config{InsecureSkipVerify: true}), 0, 0)
		c.SetReadSequence(2)
		c.SetWriteSequence(2)
		err = b.begin(c, wire.ClientSSL, "unknown_password")
	case FailedTLS:
		err = send(c, head(wire.ClientSSL))
		_ = tls.Client(socket, &tls.Config{ServerName: "elsewhere", RootCAs: x509.NewCertPool()}).HandshakeContext(ctx)
	case Silent:
		time.Sleep(silence)
	case Garbage:
		_, err = socket.Write([]byte("GET / HTTP/1.1\r\n\r\n"))
	default:
		err = fmt.Errorf("unknown fault %q", b.Fault)
	}
	return err
}

// begin sends a login, and waits until the server asks for more.
func (b Client) begin(c *wire.Conn, flags uint32, plugin string) error {
	if err := send(c, append(head(flags), b.User+"\x00\x20"+strings.Repeat("x", 32)+plugin+"\x00"...)); err != nil {
		return err
	}
	reply, err := c.ReadPacket(maxPacket)
	if wiretest.IsError(reply) {
		return wire.ParseError(reply)
	}
	return err
}

// head returns the beginning of a login, which alone asks for TLS.
func head(more uint32) []byte {
	const usual = wire.ClientLongPassword | wire.ClientProtocol41 | wire.ClientSecureConnection | wire.ClientPluginAuth
	b := binary.LittleEndian.AppendUint32(nil, usual|more)
	b = append(binary.LittleEndian.AppendUint32(b, 1<<24), 45) // the largest packet, and utf8mb4
	return append(b, make([]byte, 23)...)
}

func send(c *wire.Conn, payload []byte) error {
	if err := c.WritePacket(payload); err != nil {
		return err
	}
	return c.Flush()
}
