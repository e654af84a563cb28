package admin

import (
	"context"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/follow"
	"kingbus/internal/setup/install"
)

// ClusterCA reads the cluster's CA, and records its copies.
type ClusterCA interface {
	CA() install.ClusterCA
	PutCAFile(ctx context.Context, f roster.CAFile) error
	// Authorities and PutAuthority are those of follow.Store, for the CAs of the servers.
	Authorities() follow.Authorities
	PutAuthority(ctx context.Context, a follow.Authority) error
}

func (s *Server) clusterCA(*http.Request) (ca install.ClusterCA, _ error) {
	if s.cfg.CA != nil {
		ca = s.cfg.CA.CA()
	}
	return ca, nil
}

func (s *Server) putCAFile(ctx context.Context, _ *http.Request, f roster.CAFile) (string, error) {
	if s.cfg.CA == nil {
		return "", fail(api.CodeNotFound, "this node manages no servers")
	}
	if err := f.Check(); err != nil {
		return "", &failure{code: api.CodeBadRequest, err: err}
	}
	return "record a copy of the CA: " + brief(f), s.cfg.CA.PutCAFile(ctx, f)
}

func (s *Server) putAuthority(ctx context.Context, _ *http.Request, a follow.Authority) (string, error) {
	if s.cfg.CA == nil {
		return "", fail(api.CodeNotFound, "this node manages no servers")
	}
	shown := follow.Authority{Key: a.Key, Names: a.Names}
	return "record the CA of a certificate: " + brief(shown), s.cfg.CA.PutAuthority(ctx, a)
}
