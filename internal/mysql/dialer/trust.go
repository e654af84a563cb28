package dialer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"

	"kingbus/internal/mysql/wire"
)

// Purpose is what a login is for.
type Purpose int

const (
	// Read is for the binlog and for tables, with the settings of the link to the source.
	Read Purpose = iota
	// Manage is for the managing account.
	Manage
	// Reserved is for a link to the source with the managing account.
	Reserved
	// Visit is for a server and an account that an operator has named in a request, such as a restore.
	Visit
	// Next is for a link to a managed server that is about to become the source.
	Next
)

// Target is what a caller says about a login. The Policy concludes how the server is verified.
type Target struct {
	Purpose Purpose
	// CA is the file that an operator has named for this server, or "".
	CA string
}

// Trust says how a server must prove who it is. The fields are those of wire.ClientConfig.
type Trust struct {
	Mode         wire.TLSMode
	TLS          *tls.Config
	Reconsider   func(chain []*x509.Certificate, refusal error) error
	CheckKey     func(ctx context.Context, chain []*x509.Certificate) error
	GetPublicKey bool
}

// Policy returns the Trust for one login. It is called concurrently.
type Policy func(address string, t Target) (Trust, error)

// ErrPolicy is returned if a Policy has failed. That says nothing about the server.
var ErrPolicy = errors.New("cannot verify the server")

// Stranger is the Policy for a server of which the cluster knows nothing.
func Stranger(_ string, t Target) (Trust, error) {
	if t.CA == "" {
		return Trust{Mode: wire.TLSPreferred}, nil
	}
	cfg, err := wire.LoadClientTLS(wire.TLSFiles{CA: t.CA})
	return Trust{Mode: wire.TLSVerifyCA, TLS: cfg}, err
}

// Signed reports whether the CA in a file verifies the server at an address. It also compares the host if the
// mode of the link does. A CA that is "" or unreadable verifies nothing.
func Signed(ca string, link wire.TLSMode, address string, chain []*x509.Certificate) bool {
	cfg, err := wire.LoadClientTLS(wire.TLSFiles{CA: ca})
	host, _, _ := net.SplitHostPort(address) // a malformed address gets no connection
	return ca != "" && err == nil && max(link, wire.TLSVerifyCA).Verify(chain, cfg.RootCAs, host) == nil
}

// Always returns a Policy with the same Trust for all servers.
func Always(trust Trust) Policy { return func(string, Target) (Trust, error) { return trust, nil } }

// secure replaces the TLS settings in cfg with those of the Policy.
func (d *Dialer) secure(cfg *wire.ClientConfig, t Target) error {
	policy := Policy(Stranger)
	if d != nil && d.Policy != nil {
		policy = d.Policy
	}
	trust, err := policy(cfg.Address, t)
	if err != nil {
		return fmt.Errorf("%w at %s: %w", ErrPolicy, cfg.Address, err)
	}
	cfg.TLSMode, cfg.TLS, cfg.GetServerPublicKey = trust.Mode, trust.TLS, trust.GetPublicKey
	cfg.Reconsider, cfg.CheckKey = trust.Reconsider, trust.CheckKey
	return nil
}
