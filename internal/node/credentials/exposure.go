package credentials

import (
	"context"
	"encoding/json"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/version"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
)

// Exposure implements admin.Credentials.
func (c *Keeper) Exposure() password.Exposure {
	source, now := version.Of(c.Stream.SourceVersion()), c.Stream.Settings()
	if !source.MariaDB {
		return password.Exposure{}
	}
	return password.Exposure{
		Users:  password.UnloggedOf(now).Logged(c.accounts(now)),
		ByHand: !source.AtLeast(10, 4, 0),
	}
}

// accounts returns the users that kingbus may have created at the servers. Only a rotation can find out whether
// the one for backups exists.
func (c *Keeper) accounts(now meta.Settings) []string {
	link, _ := follow.Decode(now.Values[follow.Key]) // the status has the error
	src := c.Logins.SourceOf(link)
	if src.Host == "" || link.Left {
		return nil
	}
	users := append(c.Users.Table().ReadsUsers(), c.Settings.Reads.User)
	if link.Password != "" || src.PasswordCommand == "" {
		users = append(users, src.User)
	}
	for _, s := range roster.Read(now).Managed() {
		users = append(users, s.User, health.BackupUser)
	}
	slices.Sort(users)
	return slices.DeleteFunc(slices.Compact(users), func(user string) bool { return user == "" })
}

// changedByHand ends the exposure after a new password of the link, if the source allows no other rotation.
func (c *Keeper) changedByHand(ctx context.Context) error {
	if e := c.Exposure(); len(e.Users) == 0 || !e.ByHand {
		return nil
	}
	return meta.Decide(ctx, c.Stream, func(meta.Settings) (map[string]json.RawMessage, error) {
		return map[string]json.RawMessage{formats.UnloggedPasswordsKey: password.NoneLogged()}, nil
	})
}
