package admin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/settings/config"
)

// Enroll lets machines join the cluster. The methods block until the change is done or ctx ends.
type Enroll interface {
	// CA returns the certificate of the cluster's CA, in PEM form.
	CA() ([]byte, error)
	NewToken(ctx context.Context, lifetime time.Duration) (api.JoinToken, error)
	Tokens(ctx context.Context) ([]enroll.Listed, error)
	Revoke(ctx context.Context, id string) error
	Redeem(ctx context.Context, q enroll.Request) (enroll.Bundle, error)
}

// ByHand is the next step if a machine cannot join with a token.
const ByHand = "copy the settings and keys to the new machine, start it with --join, and run `kingbus node add`"

// ErrNoCA is returned by a node without the setting ca-cert.
var ErrNoCA = NewError(
	api.CodeConflict,
	"this node has no --ca-cert, so `kingbus init` has not created its cluster",
	ByHand,
)

// enrolling refuses a request if the node has no CA.
func (s *Server) enrolling(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.cfg.Enroll == nil {
			s.fail(w, ErrNoCA)
			return
		}
		next(w, r)
	}
}

func (s *Server) authority(w http.ResponseWriter, _ *http.Request) {
	text, err := s.cfg.Enroll.CA()
	if err != nil { // the client is not authorized to see the names of files
		s.fail(
			w,
			&failure{
				api.CodeUnavailable,
				errors.New("this node cannot read its CA"),
				"use another node, or look at its log",
			},
		)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(text) // an error means that the client has disconnected
}

func (s *Server) newJoinToken(ctx context.Context, _ *http.Request, q api.NewJoinToken) (api.JoinToken, string, error) {
	lifetime := time.Duration(q.Seconds) * time.Second
	if lifetime > enroll.MaxLifetime {
		return api.JoinToken{}, "", fail(api.CodeBadRequest, "a token can be valid for at most 7 days")
	}
	if lifetime == 0 {
		lifetime = enroll.DefaultLifetime
	}
	token, err := s.cfg.Enroll.NewToken(ctx, lifetime)
	if errors.Is(err, enroll.ErrTooMany) {
		err = &failure{api.CodeConflict, err, "use an existing token, or run `kingbus node token revoke --all`"}
	}
	return token, fmt.Sprintf("create a join token for %s", lifetime), err
}

func (s *Server) joinTokens(r *http.Request) ([]enroll.Listed, error) {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	list, err := s.cfg.Enroll.Tokens(ctx)
	if err != nil {
		return nil, &failure{api.CodeUnavailable, err, "try again when the cluster has a leader"}
	}
	return list, nil
}

func (s *Server) revokeJoinToken(ctx context.Context, id string) error {
	err := s.cfg.Enroll.Revoke(ctx, id)
	if errors.Is(err, enroll.ErrUnknown) {
		return &failure{api.CodeNotFound, err, "`kingbus node token list` shows the IDs"}
	}
	return err
}

// redeem needs no rights, because the token in the body authorizes the client.
func (s *Server) redeem(ctx context.Context, r *http.Request, q enroll.Request) (enroll.Bundle, string, error) {
	if config.CheckNodeName(q.Name) != nil || len(q.Claim) < enroll.MinClaim {
		return enroll.Bundle{}, "", fail(
			api.CodeBadRequest,
			"the request needs the name of a node, and a claim of at least 16 characters",
		)
	}
	from := callerOf(r.Context()).from
	host, _, _ := net.SplitHostPort(from) // the address of a TCP connection has a port
	bundle, err := s.cfg.Enroll.Redeem(journal.WithActor(ctx, "join token from "+host), q)
	if enroll.Refused(err) {
		s.refused.note(refusedToken, from)
		if conn := connOf(r.Context()); conn != nil {
			conn.Failed(s.stopping)
		}
		return enroll.Bundle{}, "", &failure{
			api.CodeUnauthorized,
			err,
			"run `kingbus node token` on a node, and join with the new token",
		}
	}
	if err == nil {
		trailOf(ctx).loggedIn(identity{who: "join token of " + q.Name, rights: api.MayLook})
	}
	return bundle, "give the settings and secrets of the nodes to " + q.Name, err
}
