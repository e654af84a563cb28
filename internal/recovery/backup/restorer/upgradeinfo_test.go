package restorer

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"kingbus/internal/recovery/backup/scratch"
)

// The first bytes of mysql/proc.frm, from MariaDB 10.11.18 and 11.8.9.
const (
	proc10 = "fe010a2a1500590001007b110000f901f108000000000000000000023300" +
		"0900000500000000210200000000000000f9010000fe8a0100"
	proc11 = "fe010a2a1500590001007b110000f901f108000000000000000000023300" +
		"0900000500000000210200000000000000f9010000d9b00100"
)

func TestUpgradeInfo(t *testing.T) {
	for name, c := range map[string]struct {
		table, existing, want string
		fails                 bool
	}{
		"10.11":          {table: proc10, want: "mysql_upgrade_info 10.11.18-MariaDB"},
		"11.8":           {table: proc11, want: "mariadb_upgrade_info 11.8.9-MariaDB"},
		"a snapshot":     {table: proc11, existing: "10.6.2-MariaDB", want: "mysql_upgrade_info 10.6.2-MariaDB"},
		"MySQL":          {},
		"from MySQL 5.7": {table: proc10[:102] + "20c60000"},
		"another format": {table: "00" + proc10[2:]},
		"truncated":      {table: proc10[:108], fails: true},
	} {
		table, err := hex.DecodeString(c.table)
		if err != nil {
			t.Fatal(err)
		}
		dir, files := t.TempDir(), fstest.MapFS{}
		for path, data := range map[string][]byte{"mysql/proc.frm": table, "mysql_upgrade_info": []byte(c.existing)} {
			if len(data) > 0 {
				files[path] = &fstest.MapFile{Data: data}
			}
		}
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}
		err = writeUpgradeInfo(dir, scratch.Owner{})
		got := ""
		for _, file := range []string{"mysql_upgrade_info", "mariadb_upgrade_info"} {
			if text, err := os.ReadFile(filepath.Join(dir, file)); err == nil {
				got += file + " " + string(text)
			}
		}
		if got != c.want || (err != nil) != c.fails {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}
