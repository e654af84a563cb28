package admin

import (
	"context"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/token"
)

// identity is what a client has proved.
type identity struct {
	// who names the client in events and in the audit log. A token that has expired or is turned off has a name,
	// but no rights.
	who    string
	rights api.Rights
	// valid reports whether the credential still counts. A session of the console ends with it.
	valid func() bool
	// shared is true for a shared token.
	shared bool
	// denial says why a known token has no rights, or fewer than usual.
	denial error
	// joins is the node that `kingbus join` may add, and promote.
	joins string
}

// reading returns the identity for a session of the console.
func (id identity) reading() identity {
	id.rights = min(id.rights, api.MayRead)
	return id
}

var errSharedOff = NewError(api.CodeUnauthorized, "this shared token is turned off",
	"give a named token with --admin-token-file. Or run the command on a node, as root or as the user of kingbus, "+
		"with the node's --config or --data-dir")

var errCutOff = NewError(api.CodeNoLeader,
	"this node has no leader, so it cannot know whether the token is still valid, and lets it only read",
	"use another node. If the majority is lost, run the command on the node, as root or as the user of kingbus, "+
		"and without --admin or a named token")

// identify returns the identity that a token gives to a request.
func (s *Server) identify(r *http.Request, secret string) identity {
	hash := token.HashOf(secret)
	switch {
	case token.IsNamed(secret): // even if the file of a shared token has it, so that a revocation always works
		return s.named(hash)
	case isToken(s.cfg.ReadToken, hash): // first, in case both files have the same token
		return s.shared(r, identity{who: "read-only token", rights: api.MayLook, valid: func() bool {
			return isToken(s.cfg.ReadToken, hash) && s.cfg.Tokens.Table().Sharing != token.SharingOff
		}})
	case isToken(s.cfg.Token, hash):
		return s.shared(r, identity{who: "admin token", rights: api.MayChange, valid: func() bool {
			return isToken(s.cfg.Token, hash) && s.cfg.Tokens.Table().Sharing == token.SharingOn
		}})
	}
	return s.local(r, hash)
}

// isToken reports whether a file of the node has the token with a hash. file may be nil.
func isToken(file func() string, hash token.Hash) bool {
	if file == nil {
		return false
	}
	own := file()
	want := token.HashOf(own)
	return own != "" && subtle.ConstantTimeCompare(want[:], hash[:]) == 1
}

func (s *Server) named(hash token.Hash) identity {
	t, known := s.cfg.Tokens.Table().Find(hash)
	if !known {
		return identity{denial: NewError(api.CodeUnauthorized,
			"this node does not know the token: it was revoked, or belongs to another cluster",
			"get a new one from `kingbus token create`. If it is new, check that this node has a leader")}
	}
	id := identity{who: "token " + t.Name, valid: func() bool { return s.named(hash).rights > api.MayNothing }}
	switch {
	case t.Expired(s.cfg.Now()):
		id.denial = NewError(api.CodeUnauthorized,
			fmt.Sprintf("the token %s has expired at %s", t.Name, t.Expires.Format(time.RFC3339)),
			"get a new one from `kingbus token create`")
	case t.ReadOnly:
		id.rights = api.MayLook
	case s.cutOff(): // the binlog of this node is from before any revocation
		id.rights, id.denial = api.MayRead, errCutOff
	default:
		id.rights = api.MayChange
	}
	return id
}

func (s *Server) cutOff() bool { return s.cfg.CutOff != nil && s.cfg.CutOff() }

// shared returns the identity of a shared token. If the token is turned off, or the other nodes may have turned it off,
// api.ProofHeader decides.
func (s *Server) shared(r *http.Request, id identity) identity {
	proof := r.Header.Get(api.ProofHeader)
	local := s.local(r, token.HashOf(proof))
	if id.valid() {
		id.shared = true
		if id.rights == api.MayChange && local.rights == api.MayNothing && s.cutOff() {
			id.rights, id.denial = api.MayRead, errCutOff
		}
		return id
	}
	if local.rights > api.MayNothing {
		local.rights = id.rights
		return local
	}
	if proof != "" && id.rights == api.MayChange && s.cfg.Joining != nil {
		if node := s.cfg.Joining(proof); node != "" {
			return identity{who: "join token of " + node, rights: api.MayLook, joins: node,
				valid: func() bool { return false }}
		}
	}
	return identity{who: id.who, denial: errSharedOff}
}

// local returns the identity of the local token. It works only from this machine, so a copy is useless.
func (s *Server) local(r *http.Request, hash token.Hash) identity {
	valid := func() bool { return isToken(s.cfg.LocalToken, hash) }
	if !valid() {
		return identity{}
	}
	id := identity{who: "local token", rights: api.MayChange, valid: valid}
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero address is not local
	to, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if ip := from.Addr().Unmap(); !ip.IsLoopback() && (to == nil || ip != to.AddrPort().Addr().Unmap()) {
		return identity{who: id.who, denial: NewError(api.CodeUnauthorized,
			"the local token works only on the machine of its node", "use a token from `kingbus token create`")}
	}
	return id
}

// mayJoin reports whether a request is a step of the client's `kingbus join`. addNode checks the name itself.
func (id identity) mayJoin(r *http.Request) bool {
	return id.joins != "" && (r.Pattern == api.OpAddNode.Pattern() ||
		r.Pattern == api.OpPromoteNode.Pattern() && r.PathValue("name") == id.joins)
}

func (s *Server) tokenRoutes() []route {
	return []route{
		serveRead(s, api.OpListTokens, s.tokens),
		serveExchange(s, api.OpCreateToken, s.createToken),
		s.serveNamed(api.OpRevokeToken, "revoke the token %s", s.cfg.Tokens.Revoke),
		serveChange(s, api.OpChangeSharedTokens, s.changeSharedTokens),
	}
}

func (s *Server) tokens(*http.Request) (api.Tokens, error) {
	t := s.cfg.Tokens.Table()
	return api.Tokens{SharedTokens: api.SharedTokens{Shared: t.Sharing}, Tokens: t.List(), Now: s.cfg.Now().UTC()}, nil
}

func (s *Server) createToken(ctx context.Context, _ *http.Request, q api.NewToken) (api.CreatedToken, string, error) {
	t := token.NamedToken{
		Name: q.Name, ReadOnly: q.ReadOnly, Created: s.cfg.Now().UTC().Truncate(time.Second),
		CreatedBy: callerOf(ctx).actor(),
	}
	if q.Seconds > 0 {
		t.Expires = t.Created.Add(time.Duration(q.Seconds) * time.Second)
	}
	secret, err := s.cfg.Tokens.Create(ctx, t)
	return api.CreatedToken{NamedToken: t, Token: secret}, "create a token: " + brief(q), err
}

func (s *Server) changeSharedTokens(ctx context.Context, _ *http.Request, q api.SharedTokens) (string, error) {
	administers := func(t token.NamedToken) bool { return !t.ReadOnly && !t.Expired(s.cfg.Now()) }
	return "shared tokens: " + string(q.Shared), s.cfg.Tokens.Share(ctx, q.Shared, func(t token.Table) error {
		if q.Shared != token.SharingOn && callerOf(ctx).shared && !slices.ContainsFunc(t.List(), administers) {
			return NewError(api.CodeConflict, "no named token could administer the cluster afterwards",
				"run `kingbus token create NAME` first")
		}
		return nil
	})
}
