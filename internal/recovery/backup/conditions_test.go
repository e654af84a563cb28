package backup

import (
	"testing"

	"kingbus/internal/mysql/instance"
)

func TestJudgeKeys(t *testing.T) {
	mysql := instance.Of(map[string]string{"version": "8.4.2"}, false)
	maria := instance.Of(map[string]string{"version": "11.8.9-MariaDB", keyFileVariable: "/keys"}, true)
	vault := instance.Of(map[string]string{"version": "11.8.9-MariaDB"}, true)
	encrypted := instance.Storage{Encrypted: []string{"d/t"}}
	wantError(t, judgeKeys(vault, instance.Storage{}, false, false), "")
	wantError(t, judgeKeys(mysql, encrypted, true, true), "")
	wantError(t, judgeKeys(maria, encrypted, false, true), "")
	wantError(t, judgeKeys(mysql, encrypted, false, true), "only over TLS")
	wantError(t, judgeKeys(mysql, encrypted, true, false), "the archive is not encrypted")
	wantError(t, judgeKeys(maria, encrypted, true, false), "the archive is not encrypted")
	wantError(t, judgeKeys(vault, encrypted, true, true), "only the keys of file_key_management")
}

func TestJudgeMachine(t *testing.T) {
	wantError(t, judgePlugins(instance.Libraries{"innodb": "", "federated": "ha_federatedx.so"}), "")
	wantError(t, judgePlugins(instance.Libraries{"columnstore": "ha_columnstore.so"}), "the engine columnstore")
	wantError(t, judgeOpenFiles(1500, 4096), "")
	wantError(t, judgeOpenFiles(1500, 1024), "Raise the hard limit")
}
