package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kingbus/internal/recovery/backup/scratch"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestOutsideUndo: the copy of a stopped server counts only with the undo tablespace that is outside of the original.
// It does not count with a corrupt index. A server on an earlier copy, with the same UUID, is not the source.
func TestOutsideUndo(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s, outside := newSite(t, mysqltest.MySQL84, "file://"+t.TempDir()), mysqltest.OpenDir(t)
	undo := filepath.Join(outside, "more.ibu")
	s.must(s.source.Stop())
	s.must(os.CopyFS(s.target(), os.DirFS(s.source.DataDir)))
	staging := s.start("staging", s.target())
	s.source.SetArgs("--innodb-directories=" + outside)
	s.must(s.source.Start(s.Context()))
	rig.AwaitValue(t, s.source, "SELECT @@read_only", "0")
	s.query(s.source, "CREATE UNDO TABLESPACE more ADD DATAFILE '"+undo+"'")
	s.query(s.source, "CREATE TABLE d.indexed (id INT PRIMARY KEY, v CHAR(9), KEY (v)); "+
		"INSERT INTO d.indexed VALUES (1, 'a')")
	s.awaitArchive()
	rig.Wants(t, s.run(1, nil, append([]string{"backup", "create", "--from", staging.Addr()}, s.login...)...),
		"lacks its last transactions", "--despite backup")
	s.must(staging.Close())
	s.must(s.source.Stop())
	owner, err := scratch.FindOwner("", "")
	s.must(err)

	create := []string{
		"backup", "create", "--from-dir", s.target(), "--run-as", owner.Name, "--variable", "lower_case_table_names=0",
	}
	s.must(os.CopyFS(s.target(), os.DirFS(s.source.DataDir)))
	rig.Wants(t, s.run(1, nil, create...), "more.ibu")
	s.must(os.RemoveAll(s.target()))
	s.must(os.CopyFS(s.target(), os.DirFS(s.source.DataDir)))
	s.must(os.CopyFS(s.target(), os.DirFS(outside)))
	s.run(0, nil, create...)

	const secondaryRoot = 5 << 14
	f, err := os.OpenFile(filepath.Join(s.target(), "d", "indexed.ibd"), os.O_WRONLY, 0)
	s.must(err)
	_, err = f.WriteAt([]byte("#"), secondaryRoot+300)
	s.must(errors.Join(err, f.Close()))
	rig.Wants(t, s.run(1, nil, create...), "page 5 of d/indexed.ibd is corrupt")
}
