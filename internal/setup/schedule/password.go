package schedule

import (
	"os"
	"strings"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
	"kingbus/internal/health"
	"kingbus/internal/settings/password"
)

// OwnPasswordFile returns PasswordFile if this machine has a timer that logs in as the usual account. Otherwise, it
// returns "".
func OwnPasswordFile() string { return Machine{}.ownPasswordFile() }

func (m Machine) ownPasswordFile() string {
	text, err := os.ReadFile(m.Root + SettingsFile)
	other := strings.Contains(string(text), "--user") && !strings.Contains(string(text), health.BackupUser)
	if _, missing := os.Stat(m.Root + PasswordFile); err != nil || missing != nil || other {
		return ""
	}
	return m.Root + PasswordFile
}

// FollowCluster gives the timer the password that the cluster stores, and reports whether that has changed its file.
// The timer keeps a file of its own, because it must work while the nodes are down, and must not get a token. A file
// that is newer than the cluster's password stays, because an operator may have changed the account by hand.
func (m Machine) FollowCluster(stored *password.StoredBackup) (changed bool, _ error) {
	file := m.ownPasswordFile()
	if file == "" || stored == nil || stored.User != health.BackupUser {
		return false, nil
	}
	info, err := os.Stat(file)
	if err != nil || info.ModTime().After(stored.Since) {
		return false, err
	}
	text, err := textfile.Read(file, textfile.MaxSize)
	if has, _ := textfile.Password(text, file); err != nil || has == stored.Password {
		return false, err
	}
	return true, machine.Replace(file, stored.Password+"\n")
}
