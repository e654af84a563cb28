package password

import (
	"encoding/json"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// Backup is the account for backups and comparisons.
type Backup struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// StoredBackup is the value of formats.CompareLoginKey. The account can read all rows, so only the right to change
// the cluster shows it, and the archive does not get this setting.
type StoredBackup struct {
	Backup
	// Since is when the cluster has got this password.
	Since time.Time `json:"since,omitzero"`
}

// Storing returns the change that stores the account now.
func (b Backup) Storing() map[string]json.RawMessage {
	return map[string]json.RawMessage{formats.CompareLoginKey: meta.Encode(StoredBackup{b, time.Now().UTC()})}
}

// BackupOf returns the stored account. A value that cannot be read counts as missing.
func BackupOf(now meta.Settings) (b StoredBackup, stored bool) {
	if meta.Decode(now.Values[formats.CompareLoginKey], &b) != nil {
		return StoredBackup{}, false
	}
	return b, true
}

// Keep is a request to store the account for backups.
type Keep struct {
	Backup
	// DryRun only asks what the request would do.
	DryRun bool `json:"dry_run,omitempty"`
}

// Check returns an error if a field has an invalid value.
func (q Keep) Check() error {
	return RotationStage{Stage: Use, User: q.User, Password: q.Password}.Check()
}

// Kept is the response to a Keep.
type Kept struct {
	// Changes means that the request stores the password, or would store it.
	Changes bool `json:"changes,omitempty"`
	// TooEarly means that the cluster cannot store it before the end of its upgrade.
	TooEarly bool `json:"too_early,omitempty"`
}

// FollowRotation returns the change that gives the stored account the password of a rotation, if it is about that one.
func FollowRotation(now meta.Settings, q RotationStage) map[string]json.RawMessage {
	if b, stored := BackupOf(now); !stored || b.User != q.User {
		return nil
	}
	return Backup{q.User, q.Password}.Storing()
}

// Forget returns the change that removes the stored account, and the password that a rotation has given to a user.
// An unfinished rotation still needs its passwords.
func Forget(now meta.Settings, user string) map[string]json.RawMessage {
	values := map[string]json.RawMessage{}
	if now.Values[formats.CompareLoginKey] != nil {
		values[formats.CompareLoginKey] = nil
	}
	if r, err := Of(now, user); err == nil && r.Current != "" && r.Next == "" {
		values[KeyPrefix+user] = nil
	}
	return values
}

// RecoverBackup changes the settings from an archive, which lack the stored account. They have its password if the
// cluster has created or rotated that. The timers keep their own, because Since stays zero.
func RecoverBackup(values map[string]json.RawMessage, user string) {
	if r, err := Of(meta.Settings{Values: values}, user); err == nil && r.Current != "" {
		values[formats.CompareLoginKey] = meta.Encode(StoredBackup{Backup: Backup{user, r.Current}})
	}
}
