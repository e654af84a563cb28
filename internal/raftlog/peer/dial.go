package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"time"

	"kingbus/internal/base/lookup"
	"kingbus/internal/base/neterr"
)

// Config configures both clients and servers.
type Config struct {
	// TLS protects all connections; nil means no TLS. LoadTLS and SecretTLS return a configuration
	// for both roles. It may come from keys.ReloadTLS.
	TLS *tls.Config
	// AllowClear accepts peers without TLS, in addition to peers with TLS. It also connects without
	// TLS to peers that have none. A cluster needs AllowClear while it changes to TLS, one node
	// after the other. Meanwhile, TLS does not keep strangers out.
	AllowClear bool
	// Known hosts get priority if a server runs out of places. It may be nil.
	Known *KnownHosts
	// Compression compresses connections that carry log entries, if the peer has Compression set,
	// too.
	Compression bool
	// Dial replaces lookup.Dial if set.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// HandshakeTimeout limits connecting, TLS and both hellos together; 5 s if 0.
	HandshakeTimeout time.Duration
	// MaxFrame limits the body of a frame in bytes, in both directions; 64 MiB if 0.
	MaxFrame int
	Log      *slog.Logger // no logs if nil
}

const (
	defaultHandshakeTimeout = 5 * time.Second
	defaultMaxFrame         = 64 << 20
)

func (cfg Config) withDefaults() Config {
	if cfg.Dial == nil {
		cfg.Dial = lookup.Dial
	}
	if cfg.HandshakeTimeout <= 0 {
		cfg.HandshakeTimeout = defaultHandshakeTimeout
	}
	if cfg.MaxFrame <= 0 {
		cfg.MaxFrame = defaultMaxFrame
	}
	cfg.MaxFrame = min(cfg.MaxFrame, math.MaxInt32)
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return cfg
}

// Dial connects to a server, sends h, and returns the server's own Hello. The error wraps a
// *Refusal if the server refused. When ctx ends, Dial returns its cause at once.
func Dial(ctx context.Context, cfg Config, address string, h Hello) (*Conn, Hello, error) {
	cfg = cfg.withDefaults()
	h.Zstd = cfg.Compression && h.Kind.compresses()
	b, err := encodeHello(h)
	if err != nil {
		return nil, Hello{}, fmt.Errorf(neterr.DialPeer, address, err)
	}
	message := handshakeMessage(b)
	ctx, cancel := context.WithTimeoutCause(ctx, cfg.HandshakeTimeout,
		fmt.Errorf("no answer within %v: %w", cfg.HandshakeTimeout, context.DeadlineExceeded))
	defer cancel()
	c, answer, err := dial(ctx, cfg, address, message)
	if errors.Is(err, ErrPeerClear) && cfg.AllowClear {
		cfg.TLS = nil
		c, answer, err = dial(ctx, cfg, address, message)
	}
	if err != nil {
		return nil, Hello{}, dialError(ctx, address, err)
	}
	if h.Zstd && answer.Zstd {
		if err := c.compress(); err != nil {
			_ = c.Close()
			return nil, Hello{}, fmt.Errorf(neterr.DialPeer, address, err)
		}
	}
	return c, answer, nil
}

func dial(ctx context.Context, cfg Config, address string, message []byte) (*Conn, Hello, error) {
	nc, err := cfg.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, Hello{}, err
	}
	// Record the host even if the handshake fails: after a restart of two nodes, strangers may
	// flood both of them.
	cfg.Known.add(nc.RemoteAddr())
	c := newConn(cfg, nc)
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	answer, err := c.clientHandshake(cfg.TLS, address, message)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = c.Close()
		return nil, Hello{}, err
	}
	return c, answer, nil
}

// dialError adds the address to an error. If ctx has ended, the error is its cause, and not the
// error of the interrupted call.
func dialError(ctx context.Context, address string, err error) error {
	var refusal *Refusal
	if cause := context.Cause(ctx); cause != nil && !errors.As(err, &refusal) {
		err = cause
	}
	return fmt.Errorf(neterr.DialPeer, address, err)
}
