package admin

import (
	"context"
	"errors"
	"net/http"

	"kingbus/internal/mysqlctl"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
)

// Credentials reads and changes the passwords and keys for the MySQL servers.
type Credentials interface {
	// Keys returns the remembered keys, by address.
	Keys() map[string]follow.Keys
	// Rotate changes the password of the running link, and of managed servers with the same account.
	Rotate(ctx context.Context, password string) error
	// ChangeServer changes the login at a managed server, and that of the link if it is the same.
	ChangeServer(ctx context.Context, name string, c ChangeServer) error
	// Passwords catches up with the leader, and describes the accounts.
	Passwords(ctx context.Context) (password.Passwords, error)
	// Rotating returns the users whose rotation has begun and not ended, as far as this node knows.
	Rotating() []string
	// AdvanceRotation stores a stage of a rotation, all or nothing.
	AdvanceRotation(ctx context.Context, q password.RotationStage) error
}

// ErrLogin is returned by Credentials for a new login that does not work.
var ErrLogin = errors.New("the new login does not work, so the old one stays")

// ChangeServer changes the priority of a managed server, or the login at it. Missing fields stay as they are.
type ChangeServer struct {
	// Priority is a number from 1 to 100, or "never". A failover prefers a higher number.
	Priority *mysqlctl.Priority `json:"priority,omitempty"`
	// Password is the new password of the managing account. The server must accept it already.
	Password *string `json:"password,omitempty"`
	// CA is the path of a file on each node, with the CAs that may sign the server's certificate.
	CA *string `json:"ca,omitempty"`
	// AcceptKey is the fingerprint of the server's public key from now on. "" forgets the remembered key.
	AcceptKey *string `json:"accept_key,omitempty"`
	// AcceptNextKey is the fingerprint of a key that the server will get. The present key stays valid until
	// the server shows this one. "" withdraws it.
	AcceptNextKey *string `json:"accept_next_key,omitempty"`
}

func (s *Server) changeServer(ctx context.Context, r *http.Request, body []byte) (string, error) {
	c, err := decode[ChangeServer](body, "a change of a server")
	if err != nil {
		return "", err
	}
	if s.cfg.Logins == nil {
		return "", fail(CodeNotFound, "this node manages no servers")
	}
	name, shown := r.PathValue("name"), c
	if c.Password != nil {
		shown.Password = new(hidden)
	}
	return "change the server " + name + ": " + brief(shown), s.cfg.Logins.ChangeServer(ctx, name, c)
}
