package credentials

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/admin"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
)

// Passwords implements admin.Credentials.
func (c *Keeper) Passwords(ctx context.Context) (all password.Passwords, err error) {
	if err := c.Stream.CatchUp(ctx); err != nil {
		return all, err
	}
	servers, err := c.Fleet.Store.Servers()
	link, _, unreadable := c.Follow.Setting()
	if err = cmp.Or(err, unreadable); err != nil {
		return all, err
	}
	if src := c.Logins.SourceOf(link); src.Host != "" {
		all.Link, all.OwnLink = src.User, link.Password == ""
		all.ByCommand = all.OwnLink && src.PasswordCommand != ""
		servers = append(servers, mysqlctl.Server{User: src.User, Password: link.Password})
	}
	all.Encrypted = c.Settings.DataKey.Given()
	stored := map[string][]string{}
	for _, s := range servers {
		stored[s.User] = append(stored[s.User], s.Password)
	}
	all.Logins = c.Users.Table().ReadsUsers()
	for _, a := range c.Users.Table().All() {
		if l := a.ReadsLogin; l.User != "" {
			stored[l.User], all.ReadsFrom = append(stored[l.User], l.Password), c.Variables.Values().ReadsFrom
		}
	}
	if all.Reads = c.Settings.Reads.User; all.Reads != "" {
		stored[all.Reads], all.ReadsFrom = nil, c.Variables.Values().ReadsFrom
	}
	all.Users, all.Rotated = slices.Sorted(maps.Keys(stored)), map[string]password.Rotated{}
	now := c.Stream.Settings()
	if backup, stored := password.BackupOf(now); stored {
		all.Backup = &backup
	}
	for key := range now.Values {
		if user, is := strings.CutPrefix(key, password.KeyPrefix); is {
			r, err := password.Of(now, user)
			if err != nil {
				return all, err
			}
			if stored[user] != nil && !slices.Contains(stored[user], r.Current) {
				r.Current = "" // an operator has changed it since
			}
			all.Rotated[user] = r
		}
	}
	return all, nil
}

// Rotating implements admin.Credentials.
func (c *Keeper) Rotating() []string { return password.Unfinished(c.Stream.Settings()) }

// AdvanceRotation implements admin.Credentials.
func (c *Keeper) AdvanceRotation(ctx context.Context, q password.RotationStage) error {
	return meta.Decide(ctx, c.Stream, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if q.Stage == password.End && c.keepsOut(q.User) && now.Values[password.KeyPrefix+q.User] == nil {
			return nil, nil // the request is repeated, and the leader has removed the password since
		}
		values, err := password.Advance(now, q)
		if err == nil {
			values[formats.UnloggedPasswordsKey] = meta.Encode(password.AdvanceUnlogged(now, q, c.accounts(now)))
		}
		if err != nil || q.Stage != password.Use {
			return values, err
		}
		logins, err := c.loginsWith(ctx, now, q)
		maps.Copy(values, logins)
		maps.Copy(values, password.FollowRotation(now, q))
		maps.Copy(values, c.Users.WithReadsPassword(now, account.Login{User: q.User, Password: q.Password}))
		return values, err
	})
}

// loginsWith tries a new password. It returns the change that stores it for the servers and for the link.
func (c *Keeper) loginsWith(
	ctx context.Context, now meta.Settings, q password.RotationStage,
) (map[string]json.RawMessage, error) {
	values, err := roster.WithPassword(roster.Read(now), q.Servers, q.Password)
	if err != nil {
		return nil, err
	}
	for _, name := range q.Servers {
		s, err := c.Fleet.Store.Server(name)
		if err != nil {
			return nil, err
		}
		s.Password = q.Password
		if err := c.Logins.TryServer(ctx, s); err != nil {
			return nil, fmt.Errorf("%w: %w", admin.ErrLogin, err)
		}
	}
	link, err := follow.Decode(now.Values[follow.Key])
	if src := c.Logins.SourceOf(link); err != nil || src.Host == "" || src.User != q.User {
		return values, err
	}
	link.Password = q.Password
	if err := c.Logins.TryLink(ctx, link); err != nil {
		return nil, fmt.Errorf("%w: %w", admin.ErrLogin, err)
	}
	values[follow.Key] = link.Encode()
	return values, link.Check()
}
