package backup

import (
	"fmt"
	"slices"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestUndoAdvice: if later changes or DDL prevent an undo, its advice gets the rows from the archive's backup.
func TestUndoAdvice(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := newSite(t, mysqltest.MariaDB118, "file://"+t.TempDir())
	s.create(s.source)
	asOperator := func(args ...string) (string, error) {
		return s.node.Run(slices.Concat(args, s.login, s.archive,
			[]string{"--yes", "--strict", "--mysqld", s.mysqld, "--work-dir", s.work})...)
	}
	for table, later := range map[string]string{
		"changed": "UPDATE changed SET n = 1", "narrowed": "ALTER TABLE narrowed DROP other",
	} {
		mistake := s.query(s.source, fmt.Sprintf("USE d; CREATE TABLE %s (id INT PRIMARY KEY, other INT, n INT); "+
			"INSERT INTO %[1]s VALUES (1, 2, 3); UPDATE %[1]s SET n = 0; SELECT @@last_gtid", table))[0][0]
		s.query(s.source, "USE d; "+later)
		s.awaitArchive()
		refusal, err := s.node.Run(append([]string{"undo", mistake, "--out", t.TempDir() + "/undo.sql"}, s.login...)...)
		if err == nil {
			t.Fatalf("the undo was not refused: %s", refusal)
		}
		rig.ReadAdvice(t, refusal).Choose("restore table").Follow(asOperator, nil)
		if got := s.query(s.source, "SELECT * FROM d_before."+table); fmt.Sprint(got) != "[[1 2 3]]" {
			t.Errorf("the copy of %s has %v", table, got)
		}
	}
	s.ask("check", "--all", "--goal", "no-loss")
}
