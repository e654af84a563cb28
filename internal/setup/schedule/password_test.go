package schedule

import (
	"errors"
	"os"
	"testing"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/settings/password"
)

// TestFollowCluster: the timer gets a rotated password, but keeps a newer one, and that of another account.
func TestFollowCluster(t *testing.T) {
	for name, c := range map[string]struct {
		options string
		age     time.Duration // of the cluster's password
		want    string
	}{
		"a rotation":       {"", -time.Minute, "new\n"},
		"a change by hand": {"", time.Hour, "old\n"},
		"another account":  {"--user other", -time.Minute, "old\n"},
	} {
		m := Machine{Root: t.TempDir()}
		err := errors.Join(os.MkdirAll(m.Root+Dir, 0o700), os.WriteFile(m.Root+PasswordFile, []byte("old\n"), 0o640),
			os.WriteFile(m.Root+SettingsFile, []byte("CREATE_OPTIONS='"+c.options+"'\n"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		changed, err := m.FollowCluster(&password.StoredBackup{
			Backup: password.Backup{User: health.BackupUser, Password: "new"}, Since: time.Now().Add(-c.age),
		})
		got, _ := os.ReadFile(m.Root + PasswordFile)
		if err != nil || string(got) != c.want || changed != (c.want != "old\n") {
			t.Errorf("%s: the file has %q, and the result is %v, %v", name, got, changed, err)
		}
	}
}
