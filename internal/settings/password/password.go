// Package password keeps the state of password rotations in the settings of the cluster, so that a
// command on any node can continue one. Package prepare has the procedure.
package password

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/raftlog/meta"
)

// KeyPrefix begins the key of a Rotated. The user follows.
const KeyPrefix = "password/"

// Rotated has the passwords that rotations have given to an account at the MySQL servers.
type Rotated struct {
	// Current is the last password that the cluster has begun to use.
	Current string `json:"current,omitempty"`
	// Next is the new password of an unfinished rotation.
	Next string `json:"next,omitempty"`
}

// Of returns the record of a user, which is zero before its first rotation.
func Of(now meta.Settings, user string) (r Rotated, err error) {
	if value := now.Values[KeyPrefix+user]; value != nil {
		if err := meta.Decode(value, &r); err != nil {
			return r, fmt.Errorf("the password of %s in the settings of the cluster: %w", user, err)
		}
	}
	return r, nil
}

// Unfinished returns the users whose rotation has begun and not ended, sorted. An unreadable record counts, too.
func Unfinished(now meta.Settings) (users []string) {
	for key := range now.Values {
		if user, is := strings.CutPrefix(key, KeyPrefix); is {
			if r, err := Of(now, user); err != nil || r.Next != "" {
				users = append(users, user)
			}
		}
	}
	slices.Sort(users)
	return users
}

// Passwords describes the accounts of kingbus at the MySQL servers.
type Passwords struct {
	// Users are the accounts with which the nodes log in.
	Users []string `json:"users,omitempty"`
	// Rotated has the passwords from rotations, by user. It has no password that was set in another way.
	Rotated map[string]Rotated `json:"rotated,omitempty"`
	// Backup is the account for backups, if the cluster stores it.
	Backup *StoredBackup `json:"backup,omitempty"`
	// Link is the account that follows the source, and Reads that for forwarded reads.
	Link  string `json:"link,omitempty"`
	Reads string `json:"reads,omitempty"`
	// Logins are those with which single accounts of kingbus read tables.
	Logins []string `json:"logins,omitempty"`
	// OwnLink means that the password of Link is from the settings of each node. ByCommand means that
	// source-password-command prints it.
	OwnLink   bool `json:"own_link,omitempty"`
	ByCommand bool `json:"by_command,omitempty"`
	// ReadsFrom is the setting reads-from.
	ReadsFrom string `json:"reads_from,omitempty"`
	// Encrypted means that the node encrypts its data, so commands write no password into a file there.
	Encrypted bool `json:"encrypted,omitempty"`
}

// The stages of a rotation, in their order.
const (
	Begin = "begin"
	Use   = "use"
	End   = "end"
)

// Create is the only stage for the first password of an account that does not exist yet.
const Create = "create"

// RotationStage is a request to advance a rotation. It can be repeated.
type RotationStage struct {
	// Stage is "begin", "use" or "end". "create" stores the first password of a new account.
	Stage string `json:"stage"`
	User  string `json:"user"`
	// Password is the new password.
	Password string `json:"password"`
	// Replaces is the password of an unfinished rotation that "begin" gives up.
	Replaces string `json:"replaces,omitempty"`
	// Servers are the managed servers for which "use" stores the password. They must accept it.
	Servers []string `json:"servers,omitempty"`
	// Unlogged means that the command writes no password into a binlog. Earlier releases do not say that.
	Unlogged bool `json:"unlogged,omitempty"`
	// Reused means that a server had the password before the rotation.
	Reused bool `json:"reused,omitempty"`
	// Absent are accounts of kingbus that no server has.
	Absent []string `json:"absent,omitempty"`
}

// Check returns an error if a field has an invalid value.
func (q RotationStage) Check() error {
	switch {
	case q.Stage != Begin && q.Stage != Use && q.Stage != End && q.Stage != Create:
		return errors.New("the stage must be begin, use or end, or create for a new account")
	case q.User == "" || len(q.User) > 96:
		return errors.New("the user must have 1 to 96 bytes")
	case len(q.Absent) > 1 || len(q.Absent) == 1 && len(q.Absent[0]) > 96:
		return errors.New("only one user of at most 96 bytes can be absent")
	case q.Password == "" || len(q.Password) > 256 || !utf8.ValidString(q.Password) ||
		strings.ContainsAny(q.Password, "\x00\r\n"):
		return errors.New("the password must be one line of 1 to 256 bytes, in UTF-8")
	}
	return nil
}

// ErrOtherRotation is returned for a request of a rotation that is not the present one.
var ErrOtherRotation = errors.New("another command has begun or ended a rotation of this password")

// Advance returns the change of the settings for a request, or ErrOtherRotation.
func Advance(now meta.Settings, q RotationStage) (map[string]json.RawMessage, error) {
	r, err := Of(now, q.User)
	switch {
	case err != nil:
		return nil, err
	case q.Stage == Begin && (r.Next == q.Replaces || r.Next == q.Password):
		r.Next = q.Password
	case q.Stage == Create && r.Next == "" && (r.Current == "" || r.Current == q.Password):
		r.Current = q.Password
	case q.Stage == Use && r.Next == q.Password:
		r.Current = q.Password
	case q.Stage == End && r.Current == q.Password && (r.Next == "" || r.Next == q.Password):
		r.Next = ""
	default:
		return nil, ErrOtherRotation
	}
	return map[string]json.RawMessage{KeyPrefix + q.User: meta.Encode(r)}, nil
}
