package main

import (
	"crypto/tls"
	"errors"
	"fmt"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/settings/config"
)

// client uses the HTTP API of a running node.
type client struct {
	*api.Client
	// listen is the --admin-listen of a node on this machine that uses TLS, or "".
	listen string
	// local has the settings with which the client was made. It is nil unless askFlags has made it.
	local *config.Config
}

// newClient returns a client. trust is the TLS configuration for https.
func newClient(base, token string, trust *tls.Config) *client {
	return provingClient(api.Config{URL: base, Token: token, TLS: trust}, "")
}

// provingClient returns a client that also works while its shared token is off: see api.ProofHeader.
func provingClient(cfg api.Config, proof string) *client {
	cfg.Proof = proof
	return &client{Client: api.NewClient(cfg)}
}

func (c *client) cluster() remote.Cluster { return remote.Cluster{Client: c.Client} }

// isInterrupted reports whether a response has ended before its last line.
func isInterrupted(err error) bool { return errors.As(err, new(*api.InterruptedError)) }

// workError names the work in the error of an interrupted response.
func workError(work string, err error) error {
	if isInterrupted(err) {
		return fmt.Errorf("the %s was interrupted: %w", work, err)
	}
	return err
}
