package backup

import (
	"fmt"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestDeletedDomain restores backups from before and after the deletion of two domains.
func TestDeletedDomain(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := newSite(t, mysqltest.MariaDB118, "file://"+t.TempDir())
	before := s.create(s.source)
	s.query(s.source, "CREATE TABLE d.domains (id INT PRIMARY KEY)")
	inside := s.create(s.source)
	s.query(s.source, "SET gtid_domain_id = 7; INSERT INTO d.domains VALUES (0)")
	ambiguous := s.create(s.source)
	s.query(s.source, "SET gtid_domain_id = 8; INSERT INTO d.domains VALUES (1); FLUSH BINARY LOGS")
	s.awaitArchive()
	file := s.query(s.source, "SHOW MASTER STATUS")[0][0]
	wait.For(t, "the deletion, which needs a binlog checkpoint", rig.Paced(rig.CommandPause, func() error {
		return s.source.Exec(t.Context(), "PURGE BINARY LOGS TO '"+file+"'; FLUSH BINARY LOGS DELETE_DOMAIN_ID = (7,8)")
	}))
	s.query(s.source, "INSERT INTO d.domains VALUES (2)")
	after := s.create(s.source)
	s.query(s.source, "INSERT INTO d.domains VALUES (3)")
	s.awaitArchive()

	// A backup from just after the deletion would have the same position as this one.
	plan := s.run(1, nil, "restore", "into", s.target(), "--to", "latest", "--backup", ambiguous, "--dry-run")
	rig.Wants(t, plan, "the deleted domain", "--despite backup")
	// Only deleted domains follow this backup, so the newest file seems to continue it.
	refusal := s.run(1, nil, "restore", "into", s.target(), "--to", "latest", "--backup", inside, "--dry-run")
	rig.Wants(t, refusal, "after the deletion of that domain")
	for name, id := range map[string]string{"before": before, "after": after} {
		s.restore(id, "--to", "latest", "--backup", id, "--strict")
		rows := s.query(s.start(name, s.target()), "SELECT id FROM d.domains ORDER BY id")
		if fmt.Sprint(rows) != "[[0] [1] [2] [3]]" {
			t.Errorf("the backup from %s the deletion leads to %v", name, rows)
		}
	}
}
