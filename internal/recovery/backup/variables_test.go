package backup

import (
	"maps"
	"testing"

	"kingbus/internal/mysql/instance"
)

// TestSwitchedOn: a backup records the built-in plugins that only an option turns on.
func TestSwitchedOn(t *testing.T) {
	active := instance.Libraries{"mysql_native_password": "", "federated": "", "innodb": ""}
	for version, want := range map[string]map[string]string{
		"8.4.2":  {"federated": "ON", "mysql_native_password": "ON"},
		"8.0.40": {"federated": "ON"},
	} {
		if got := switchedOn(version, active); !maps.Equal(got, want) {
			t.Errorf("%s: %v", version, got)
		}
	}
	if saved := switchedOn("8.4.2", instance.Libraries{"innodb": ""}); len(saved) > 0 {
		t.Error(saved)
	}
}
