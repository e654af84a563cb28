package admin

import (
	"context"
	"errors"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
	"kingbus/internal/storage/archive"
)

// Credentials reads and changes the passwords and keys for the MySQL servers.
type Credentials interface {
	// Keys returns the remembered keys, by address.
	Keys() map[string]follow.Keys
	// Known returns how the servers prove who they are.
	Known() []archive.Server
	// Rotate changes the password of the running link, and of managed servers with the same account.
	Rotate(ctx context.Context, password string) error
	// ChangeServer changes the login at a managed server, and that of the link if it is the same.
	ChangeServer(ctx context.Context, name string, c api.ChangeServer) error
	// Passwords catches up with the leader, and describes the accounts.
	Passwords(ctx context.Context) (password.Passwords, error)
	// Uses reports whether the nodes log in as a user for the link, a managed server or shared reads.
	Uses(user string) bool
	// ReadsSQL asks the source, and returns the statements that create the login of an account there.
	ReadsSQL(ctx context.Context, a account.Account) (api.ReadsSQL, error)
	// Unmatched asks the source, and returns the grants that match no table there.
	Unmatched(ctx context.Context, grants account.TableGrants) (account.TableGrants, error)
	// Rotating returns the users whose rotation has begun and not ended, as far as this node knows.
	Rotating() []string
	// Exposure describes the passwords that the binlog may have, as far as this node knows.
	Exposure() password.Exposure
	// AdvanceRotation stores a stage of a rotation, all or nothing.
	AdvanceRotation(ctx context.Context, q password.RotationStage) error
	// KeepBackupPassword stores the account for backups, unless the cluster must not have it, or cannot yet.
	KeepBackupPassword(ctx context.Context, q password.Keep) (password.Kept, error)
}

// ErrLoggedPassword is returned by Credentials if each statement for an account would show its password.
var ErrLoggedPassword = errors.New("the source cannot get this MySQL user")

// ErrLogin is returned by Credentials for a new login that does not work.
var ErrLogin = errors.New("the new login does not work, so the old one stays")

func (s *Server) changeServer(ctx context.Context, r *http.Request, c api.ChangeServer) (string, error) {
	if s.cfg.Logins == nil {
		return "", fail(api.CodeNotFound, "this node manages no servers")
	}
	name, shown := r.PathValue("name"), c
	if c.Password != nil {
		shown.Password = new(hidden)
	}
	return "change the server " + name + ": " + brief(shown), s.cfg.Logins.ChangeServer(ctx, name, c)
}
