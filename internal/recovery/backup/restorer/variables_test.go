package restorer

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/storage/archive/backups"
)

func TestSavedOptions(t *testing.T) {
	variables := map[string]string{
		"time_zone": "+01:00", "tmp_table_size": "1024", "datadir": "/old", "sync_binlog": "0", sysvar.Handshake: "OFF",
		"init_connect": "DO 'hidden'", "ldap_bind_pwd": backups.Withheld, // older releases have kept init_connect
	}
	original := sysvar.Original{Variables: variables, Changed: slices.Collect(maps.Keys(variables))}
	text := savedOptions(original, []string{"auth_pam.so"})
	options, remarks, _ := strings.Cut(text, "\n# left out")
	if _, got, _ := strings.Cut(options, "[mysqld]\n"); got != `loose_character_set_client_handshake = "OFF"
loose_default_time_zone = "+01:00"
loose_tmp_table_size = "1024"
loose_plugin_load_add = "auth_pam.so"` {
		t.Error(got)
	}
	for _, name := range []string{"datadir", "sync_binlog", "init_connect", "ldap_bind_pwd"} {
		if !strings.Contains(remarks, name) || strings.Contains(text, "hidden") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

// Without the option, the accounts with that plugin could not log in after a disaster recovery.
func TestSavedSwitches(t *testing.T) {
	saved := map[string]string{"federated": "ON", "mysql_native_password": "ON"}
	text := savedOptions(sysvar.Original{Variables: saved, Changed: slices.Collect(maps.Keys(saved))}, nil)
	_, got, _ := strings.Cut(text, "[mysqld]\n")
	if got != "loose_federated = \"ON\"\nloose_mysql_native_password = \"ON\"\n" {
		t.Error(got)
	}
}
