package password

import (
	"encoding/json"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// Before data format 12, kingbus wrote passwords into the binlog of a MariaDB. So a password counts as
// logged, unless the cluster knows better: it began with that format, or a whole rotation ran with it.

// Unlogged is the value of formats.UnloggedPasswordsKey. It has no secret.
type Unlogged struct {
	// Users says whether the password of a user is known to be in no binlog. All says it for the other users.
	Users map[string]bool `json:"users,omitempty"`
	All   bool            `json:"all,omitempty"`
	// Begun are the users whose unfinished rotation has a password that is in no binlog.
	Begun []string `json:"begun,omitempty"`
}

// NoneLogged returns the value of formats.UnloggedPasswordsKey for a new cluster.
func NoneLogged() json.RawMessage { return meta.Encode(Unlogged{All: true}) }

// UnloggedOf reads the setting. A value that cannot be read proves nothing.
func UnloggedOf(now meta.Settings) (u Unlogged) {
	if meta.Decode(now.Values[formats.UnloggedPasswordsKey], &u) != nil {
		return Unlogged{}
	}
	return u
}

// Logged returns those of some users whose password may be in the binlog.
func (u Unlogged) Logged(users []string) []string {
	return slices.DeleteFunc(slices.Clone(users), func(user string) bool {
		unlogged, known := u.Users[user]
		return unlogged || !known && u.All
	})
}

// AdvanceUnlogged returns the setting after a request that Advance has accepted. users are all accounts of kingbus.
func AdvanceUnlogged(now meta.Settings, q RotationStage, users []string) Unlogged {
	u := UnloggedOf(now)
	if u.Users == nil {
		u.Users = map[string]bool{}
	}
	r, _ := Of(now, q.User) // Advance has read it
	begun := slices.Contains(u.Begun, q.User)
	switch {
	case q.Stage == Begin && !q.Unlogged:
		begun, u.Users[q.User] = false, false
	case q.Stage == Begin && q.Password != r.Next:
		begun = q.Password != r.Current && !q.Reused
	case q.Stage == End && begun:
		begun, u.Users[q.User] = false, true
		for _, user := range q.Absent {
			u.Users[user] = true
		}
	}
	u.Begun = slices.DeleteFunc(u.Begun, func(user string) bool { return user == q.User })
	if begun {
		u.Begun = append(u.Begun, q.User)
	}
	if len(u.Logged(users)) == 0 { // later accounts get their passwords from this release
		u.All, u.Users = true, nil
	}
	return u
}

// Exposure describes the passwords that the binlog of a MariaDB may have.
type Exposure struct {
	// Users are the accounts that still need a rotation.
	Users []string
	// ByHand means that the source is too old for `kingbus server rotate-password`.
	ByHand bool
}
