package check

import (
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/settings/password"
)

// loggedPasswords adds the finding about the passwords that earlier releases have written into the binlog.
func (f *findings) loggedPasswords(e password.Exposure) {
	if len(e.Users) == 0 {
		return
	}
	found := health.Finding{
		ID: "passwords_in_binlog",
		Text: "MariaDB's binlog may have the passwords of " + strings.Join(e.Users, ", ") + " as plain text, from " +
			"kingbus 0.9.0 or earlier. Each replica, CDC tool and reader of the archive could log in with them",
	}
	const upgrade = "first upgrade kingbus on all machines, because an older one can log the new passwords, too"
	switch {
	case e.ByHand:
		found.Next = upgrade + ". Then change the passwords by hand: see docs/security.md#rotate-the-mysql-passwords"
	case slices.Contains(e.Users, health.BackupUser):
		found.Command = "kingbus server rotate-password --backup-password-file backup.pw"
		found.Next = upgrade + ". Afterwards, give backup.pw to each machine that creates backups; " + prepareLogin
	default:
		found.Command, found.Next = "kingbus server rotate-password", upgrade+"; "+prepareLogin
	}
	f.warn(found)
}
