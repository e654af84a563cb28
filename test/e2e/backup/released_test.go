package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/recovery/backup/scratch"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/product"
	"kingbus/test/kit/rig"
)

// TestReleasedBackups restores the backups of earlier releases. That of 0.5.0 needs the binlog of a later
// failover, that of 0.6.0 has an encrypted table, and those of 0.7.0 and 0.8.0 an imported one.
func TestReleasedBackups(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	t.Run("0.5.0", func(t *testing.T) {
		restoreReleased(t, "format7/mariadb-backup", "20261231T153059Z-vnk23k", false)
	})
	t.Run("0.6.0", func(t *testing.T) {
		restoreReleased(t, "format8/mariadb-keys", "20270102T095732Z-4zz2fy", true, "cards")
	})
	t.Run("0.7.0", func(t *testing.T) {
		restoreReleased(t, "format9/mariadb-new", "20270103T135926Z-m4vnym", false, "cards")
	})
	t.Run("0.8.0", func(t *testing.T) {
		restoreReleased(t, "format10/mariadb-new", "20270104T124724Z-ay2tri", false, "cards")
	})
	t.Run("0.9.0", func(t *testing.T) {
		const ofSource = "20270105T123227Z-qwjh7b"
		s := openReleased(t, "format11/mariadb-new")
		// The newer backup has failed its test, and the replay of this one may lack what was never logged.
		s.refusedFor("archive,backup", "--to", "latest")
		s.restore(ofSource, "--to", "latest", "--despite", "archive,backup")
		s.wantRows(false, "cards")
	})
	t.Run("0.10.0", func(t *testing.T) {
		const ofSource = "20270109T152212Z-y4mwqp"
		s := openReleased(t, "format12/mariadb-new")
		// A comparison has put the newer backup in doubt, and the replay of this one numbers the rows of a table.
		s.refusedFor("archive,backup", "--to", "latest")
		s.restore(ofSource, "--to", "latest", "--despite", "archive,backup,statement")
		s.wantRows(false, "cards")
	})
}

func restoreReleased(t *testing.T, name, id string, encrypted bool, moreTables ...string) {
	s := openReleased(t, name)
	s.restore(id, "--to", "latest", "--accept-archive-end")
	s.wantRows(encrypted, moreTables...)
}

// released is a site with only the archive of a release, in dir.
type released struct {
	*site
	dir string
}

func openReleased(t *testing.T, name string) released {
	stored := "internal/storage/stream/testdata/" + name
	product.Track(t, filepath.Dir(stored))
	s := &site{
		T: t, flavour: mysqltest.MariaDB118, mysqld: mysqltest.Installed(t, mysqltest.MariaDB118),
		work: mysqltest.OpenDir(t),
	}
	dir := t.TempDir()
	s.must(child.Unpack(filepath.Join(product.Root(t), stored+".tar.zst"), dir))
	file := func(file string) string { return filepath.Join(dir, filepath.Base(name), file) }
	s.archive = []string{"--archive", "file://" + file("archive"), "--archive-identity-file", file("archive.key")}
	return released{s, file("")}
}

// wantRows compares the restored server with the rows that were recorded.
func (s released) wantRows(encrypted bool, moreTables ...string) {
	queries := []string{"SELECT id, IFNULL(HEX(note), 'NULL') FROM shop.orders ORDER BY id"}
	for _, table := range moreTables {
		queries = append(queries, "SELECT * FROM shop."+table)
	}
	var args []string
	if encrypted {
		args = []string{
			"--plugin-load-add=file_key_management",
			"--file-key-management-filename=" + filepath.Join(s.target(), scratch.MariaKeyring),
		}
	}
	restored := s.start("restored", s.target(), args...)
	var got strings.Builder
	for _, query := range queries {
		for _, row := range s.query(restored, query) {
			got.WriteString(strings.Join(row, "\t") + "\n")
		}
	}
	want, err := os.ReadFile(filepath.Join(s.dir, "rows.txt"))
	s.must(err)
	if got.String() != string(want) {
		s.Errorf("the restored server has\n%s\nwant\n%s", &got, want)
	}
}
