package snapshot

import (
	"strings"

	"kingbus/test/kit/wait"
)

// findsLostCommit restores a MySQL that needs its binlog for the recovery, while an XA transaction is prepared. That
// one must not hide a commit that InnoDB has lost. A commit that the recovery completes is no reason for a doubt.
func (s *site) findsLostCommit() {
	s.query(s.source, "CREATE TABLE d.other (id INT) ENGINE = MyISAM; CREATE TABLE d.lost (id INT PRIMARY KEY)")
	s.query(s.source, "XA START 'a'; INSERT INTO d.lost VALUES (1); XA END 'a'; XA PREPARE 'a'")
	defer s.query(s.source, "SET GLOBAL innodb_flush_log_at_trx_commit = 1; XA COMMIT 'a'; DROP TABLE d.other")

	committing := []string{
		s.duringCommit("INSERT INTO d.lost VALUES (2)"),
		s.duringCommit("XA START 'b'; INSERT INTO d.lost VALUES (3); XA END 'b'; XA COMMIT 'b' ONE PHASE"),
	}
	s.query(s.source, "SET GLOBAL innodb_flush_log_at_trx_commit = 2, GLOBAL innodb_flush_log_at_timeout = 10; "+
		"FLUSH LOCAL ENGINE LOGS; INSERT INTO d.lost VALUES (4)")
	lost := s.blockCopy(s.source)
	s.awaitArchive()

	for i, clone := range committing {
		if rows, doubt := s.rowsAfterRestore(clone); rows != "2,3,4" || doubt {
			s.Errorf("during commit %d: got the rows %q, and a doubt: %t", i+1, rows, doubt)
		}
	}
	if rows, doubt := s.rowsAfterRestore(lost); (rows != "2,3,4") != doubt { // InnoDB may just have synced
		s.Errorf("without the sync: got the rows %q, and a doubt: %t", rows, doubt)
	}
}

// duringCommit returns a snapshot of the source whose binlog has a statement that InnoDB has only prepared.
func (s *site) duringCommit(sql string) string {
	s.query(s.source, "SET GLOBAL binlog_group_commit_sync_delay = 1000000")
	defer s.query(s.source, "SET GLOBAL binlog_group_commit_sync_delay = 0")
	before, done := s.query(s.source, "SHOW BINARY LOGS"), make(chan error, 1)
	go func() {
		_, err := s.source.Query(s.Context(), sql)
		done <- err
	}()
	wait.For(s, "the commit in the binlog", func() error {
		return wait.That(s.query(s.source, "SHOW BINARY LOGS") != before, "the binlog has not grown")
	})
	clone := s.snapshot(s.source)
	s.must(<-done)
	return clone
}

// rowsAfterRestore returns the rows of d.lost, and whether the restore has warned that InnoDB has lost some.
func (s *site) rowsAfterRestore(clone string) (rows string, doubt bool) {
	code, out, _ := s.try("restore", "into", clone, "--in-place", "--to=latest")
	doubt = strings.Contains(out, "whose rows InnoDB has lost")
	if doubt && code != 9 || !doubt && code != 0 {
		s.Fatalf("got the exit code %d, and a doubt: %t", code, doubt)
	}
	rows = s.query(s.startOn(clone), "SELECT GROUP_CONCAT(id ORDER BY id) FROM d.lost")
	return rows, doubt
}
