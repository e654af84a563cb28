package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/config"
)

// Client uses the HTTP API of a running node.
type Client struct {
	*api.Client
	// Listen is the --admin-listen of a node on this machine that uses TLS, or "".
	Listen string
	// Local has the settings with which the client was made. It is nil unless AskFlags has made it.
	Local *config.Config
}

// NewClient returns a client. trust is the TLS configuration for https.
func NewClient(base, token string, trust *tls.Config) *Client {
	return ProvingClient(api.Config{URL: base, Token: token, TLS: trust}, "")
}

// ProvingClient returns a client that also works while its shared token is off: see api.ProofHeader.
func ProvingClient(cfg api.Config, proof string) *Client {
	cfg.Proof = proof
	return &Client{Client: api.NewClient(cfg)}
}

// Cluster returns the procedures that take several requests.
func (c *Client) Cluster() remote.Cluster { return remote.Cluster{Client: c.Client} }

// IsInterrupted reports whether a response has ended before its last line.
func IsInterrupted(err error) bool { return errors.As(err, new(*api.InterruptedError)) }

// WorkError names the work in the error of an interrupted response.
func WorkError(work string, err error) error {
	if IsInterrupted(err) {
		return fmt.Errorf("the %s was interrupted: %w", work, err)
	}
	return err
}

// DefaultAdminPort is the port of the HTTP API.
const DefaultAdminPort = 8307

// FailoverVerdict returns whether kingbus would fail over, or zero if the node does not answer.
func (c *Client) FailoverVerdict(ctx context.Context) verdict.Failover {
	st, err := api.OpGetStatus.Call(ctx, c.Client)
	if err != nil {
		return verdict.Failover{}
	}
	return admin.VerdictOf(st.Source).Failover
}
