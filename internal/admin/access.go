package admin

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/internal/settings/token"
)

// caller describes the client that sent a request.
type caller struct {
	identity
	from        string  // the client's address
	certificate string  // subject of the certificate that authorizes the client; "" without one
	session     bool    // the rights are those of a session of the console
	refused     refusal // the reason why the client has no rights
}

// attributes returns log attributes that describe the caller.
func (c caller) attributes() []any {
	out := []any{"from", c.from}
	if c.certificate != "" {
		out = append(out, "certificate", c.certificate)
	}
	return out
}

// actor describes a caller that may change something, for the list of events.
func (c caller) actor() string {
	host, _, _ := net.SplitHostPort(c.from) // the address of a TCP connection has a port
	return c.who + " from " + host
}

type callerKey struct{}

// callerOf returns the client that sent a request. authenticate must have handled the request
// before.
func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// caller returns the client that sent a request. The client has a token, a certificate of the authority
// for clients, or a session of the console.
//
// A browser also sends its certificate with requests that come from foreign web pages. Such a page
// cannot change anything, because changes need a header that it cannot send (checkJSON). It cannot
// read answers either.
func (s *Server) caller(r *http.Request) caller {
	c := caller{from: r.RemoteAddr, refused: refusedNothing}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		if s.trusted(r.TLS.PeerCertificates) {
			c.rights, c.certificate = api.MayChange, r.TLS.PeerCertificates[0].Subject.String()
			hash := token.HashOf(s.cfg.Token()) // a new admin token ends the sessions of certificates
			c.who, c.valid = "certificate "+c.certificate, func() bool { return isToken(s.cfg.Token, hash) }
			return c
		}
		c.refused = refusedCertificate
	}
	authorization := r.Header.Get("Authorization")
	if authorization == "" {
		c.identity = s.sessions.of(r, false)
		c.session = c.rights > api.MayNothing
		return c
	}
	if scheme, given, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "Bearer") {
		c.identity = s.identify(r, strings.TrimSpace(given))
	}
	c.refused = refusedToken
	return c
}

// trusted reports whether a client's certificate is still valid. It was valid when the connection
// began, but since then it may have expired, or the authority may have been replaced.
func (s *Server) trusted(shown []*x509.Certificate) bool {
	cfg := keys.PresentTLS(s.cfg.TLS)
	if cfg == nil || cfg.ClientCAs == nil { // without ClientCAs, Verify would accept all authorities of the system
		return false
	}
	intermediates := x509.NewCertPool()
	for _, c := range shown[1:] {
		intermediates.AddCert(c)
	}
	_, err := shown[0].Verify(
		x509.VerifyOptions{
			Roots:         cfg.ClientCAs,
			Intermediates: intermediates,
			KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		},
	)
	return err == nil
}

// authenticate identifies the client that sends a request. It refuses requests for another host: a
// web page could resolve its own name to an address of this node (DNS rebinding). Only authorized
// clients keep their connection, because the number of connections is small.
func (s *Server) authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		c, conn := s.caller(r), connOf(r.Context())
		if c.rights > api.MayNothing {
			if conn != nil {
				conn.LoggedIn()
			}
		} else {
			w.Header().Set("Connection", "close")
			if c.refused == refusedToken {
				s.refused.note(refusedToken, c.from)
				if conn != nil {
					conn.Failed(s.stopping)
				}
			}
		}
		host := r.Host
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		}
		host = strings.Trim(host, "[]")
		if why := s.foreign(host); why != nil {
			s.fail(w, why)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, c)))
	})
}

// foreign returns an error if a host name does not belong to this node. With TLS, every IP address
// is accepted, because an IP address cannot be used for DNS rebinding. The names in the certificate
// are accepted, too.
func (s *Server) foreign(host string) error {
	ip, err := netip.ParseAddr(host)
	switch {
	case strings.EqualFold(host, "localhost"), err == nil && ip.Unmap().IsLoopback():
		return nil
	case s.cfg.TLS == nil:
		return fail(api.CodeMisdirected, "this API answers only to localhost, 127.0.0.1 or [::1]")
	case err == nil:
		return nil
	}
	shown := keys.PresentTLS(s.cfg.TLS).Certificates
	if len(shown) == 0 || shown[0].Leaf == nil || shown[0].Leaf.VerifyHostname(host) != nil {
		return &failure{
			api.CodeMisdirected,
			errors.New("the certificate of this node was not issued for that host"),
			"use an address of the node, or a name for which its certificate was issued",
		}
	}
	return nil
}

// guarded lets only clients with the necessary rights use a handler.
func (s *Server) guarded(need api.Rights, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c := callerOf(r.Context())
		if c.rights == api.MayNothing {
			if c.refused != refusedToken { // wrong tokens were already counted
				s.refused.note(c.refused, c.from)
			}
			w.Header().Set("WWW-Authenticate", `Bearer realm="kingbus"`)
			s.fail(w, cmp.Or(c.denial, fail(api.CodeUnauthorized,
				"this request needs the token of the node, or a certificate that the node trusts")))
			return
		}
		if c.rights < need && !c.mayJoin(r) {
			if c.denial == nil || c.session {
				c.denial = fail(api.CodeForbidden, "this token or session may only read")
			}
			s.fail(w, c.denial)
			return
		}
		next(w, r)
	}
}
