package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/product"
	"kingbus/test/kit/rig"
)

// TestBackupOfFormat7: a backup that 0.5.0 has made is restored, with the binlog of a later failover.
func TestBackupOfFormat7(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	const stored = "internal/storage/stream/testdata/format7"
	product.Track(t, stored)
	s := &site{
		T: t, flavour: mysqltest.MariaDB118, mysqld: mysqltest.Installed(t, mysqltest.MariaDB118),
		work: mysqltest.OpenDir(t),
	}
	dir := t.TempDir()
	s.must(child.Unpack(filepath.Join(product.Root(t), stored, "mariadb-backup.tar.zst"), dir))
	file := func(name string) string { return filepath.Join(dir, "mariadb-backup", name) }
	s.archive = []string{"--archive", "file://" + file("archive"), "--archive-identity-file", file("archive.key")}

	s.restore("20261231T153059Z-vnk23k", "--to", "latest")
	var got strings.Builder
	const query = "SELECT id, IFNULL(HEX(note), 'NULL') FROM shop.orders ORDER BY id"
	for _, row := range s.query(s.start("restored", s.target()), query) {
		got.WriteString(strings.Join(row, "\t") + "\n")
	}
	want, err := os.ReadFile(file("rows.txt"))
	s.must(err)
	if got.String() != string(want) {
		t.Errorf("the restored server has\n%s\nwant\n%s", &got, want)
	}
}
