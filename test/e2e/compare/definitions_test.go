package compare

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// stored waits until the cluster has a finding about r1, or has none, and returns its text. The list of servers
// compares nothing itself.
func (s *site) stored(t *testing.T, id string, want bool) (text string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("the finding %s: %v", id, want), rig.Paced(rig.CommandPause, func() error {
		list, err := api.OpListServers.Call(t.Context(), s.node.API())
		if err != nil {
			return err
		}
		all := list[slices.IndexFunc(list, func(l fleet.Listed) bool { return l.Name == "r1" })].Findings
		i := slices.IndexFunc(all, func(f health.Finding) bool { return f.ID == id })
		if i >= 0 {
			text = all[i].Line()
		}
		return wait.That(i >= 0 == want, "got %+v", all)
	}))
	return text
}

// checked returns the findings of a check about definitions.
func (s *site) checked(t *testing.T) (lines []string) {
	t.Helper()
	wait.For(t, "a check that has had time for all definitions", func() error {
		report, err := api.OpCheck.Call(t.Context(), s.node.API())
		lines = nil
		for _, f := range slices.Concat(report.Obstacles, report.Warnings, report.Remarks) {
			switch f.ID {
			case "tables_not_compared":
				err = fmt.Errorf("%s", f.Text)
			case health.MissingTables, "programs_not_compared", "other_indexes":
				lines = append(lines, f.ID+": "+f.Text)
			}
		}
		return err
	})
	return lines
}

// missingObjects has each kind of object: first at both servers, and then only at one.
func missingObjects(t *testing.T, s *site) {
	create := `CREATE TABLE d.p (id INT PRIMARY KEY, name VARCHAR(99), doc TEXT, g POINT NOT NULL, UNIQUE u (name(9)),
			FULLTEXT (doc), SPATIAL (g));
		CREATE TABLE d.c (id INT, p INT, v INT, KEY k (v DESC), CONSTRAINT up FOREIGN KEY (p) REFERENCES d.p (id),
			CONSTRAINT other FOREIGN KEY (v) REFERENCES d.p (id) ON DELETE CASCADE);
		CREATE VIEW d.v AS SELECT id + 1 AS n, CONCAT(name, 'x') AS s FROM d.p;
		CREATE PROCEDURE d.Book() DO 1; CREATE FUNCTION d.book() RETURNS INT DETERMINISTIC RETURN 1;
		CREATE TRIGGER d.audit BEFORE INSERT ON d.c FOR EACH ROW SET @n = 1;
		CREATE EVENT d.sweep ON SCHEDULE EVERY 1 DAY STARTS NOW() + INTERVAL 1 DAY DO DO 1;
		CREATE EVENT d.once ON SCHEDULE AT NOW() + INTERVAL 1 DAY DO DO 1; `
	if s.maria {
		create += "CREATE TABLE d.h (id INT PRIMARY KEY, t TEXT UNIQUE) WITH SYSTEM VERSIONING; CREATE SEQUENCE d.s"
	} else {
		create += "CREATE TABLE d.h (id INT, UNIQUE ((id + 1)), KEY ((ABS(id))))"
	}
	s.write(t, create)
	if got := s.checked(t); got != nil {
		t.Errorf("equal servers have %q", got)
	}

	s.plant(t, "ALTER TABLE d.c DROP KEY k, ADD KEY renamed (v), ADD KEY extra (id, v)")
	s.write(t, "REVOKE TRIGGER ON *.* FROM kingbus_admin")
	got := s.checked(t)
	rig.Wants(t, fmt.Sprint(got), "programs_not_compared: it is unknown whether it has all triggers of",
		"other_indexes: its indexes differ from those of the source: d.c (id, v) that only the replica has")
	if len(got) != 2 {
		t.Errorf("got %q", got)
	}
	s.write(t, "GRANT TRIGGER ON *.* TO kingbus_admin")

	s.plant(t, `DROP PROCEDURE d.book; DROP TRIGGER d.audit; DROP EVENT d.sweep; DROP EVENT d.once; DROP VIEW d.v;
		ALTER TABLE d.p DROP KEY u; ALTER TABLE d.c DROP FOREIGN KEY other, ADD UNIQUE (id);
		ALTER TABLE d.c ADD FOREIGN KEY (v) REFERENCES d.p (id); CREATE PROCEDURE d.own() DO 1`)
	rig.Wants(t, s.stored(t, health.MissingTables, true), "procedure d.Book") // without a check
	login := func(db *mysqltest.Instance) mysqlctl.Server {
		return mysqlctl.Server{Host: db.Host, Port: uint16(db.Port), User: "dba", Password: rig.Password}
	}
	m := mysqlctl.Patiently(nil).MissingAt(t.Context(), login(s.source), login(s.replica), wait.Limit())
	want := instance.Missing{Tables: []string{"d.v", "d.c", "d.c", "d.p"}, Names: []string{
		"d.v", "procedure d.Book", "trigger d.audit", "event d.once", "event d.sweep",
		"d.c foreign key (v) to d.p (id) ON DELETE CASCADE",
		"d.c foreign key (v) to d.p (id) that only the replica has",
		"d.c unique key (id) that only the replica has", "d.p unique key (name(9))",
	}}
	if !m.Complete() || !slices.Equal(m.Names, want.Names) || !slices.Equal(m.Tables, want.Tables) {
		t.Errorf("got %+v, want %+v", m, want)
	}
	out, err := s.node.Run("source", "switch", "r1")
	if err == nil || !strings.Contains(fmt.Sprint(out, err), "d.Book") {
		t.Fatalf("the switchover was not refused: %v\n%s", err, out)
	}

	s.write(t, "DROP DATABASE d; CREATE DATABASE d")
	if got := s.checked(t); got != nil {
		t.Errorf("after the repair: %q", got)
	}
	s.stored(t, health.MissingTables, false)
}

// numberedRows gives a table an AUTO_INCREMENT column. The command of the timer then compares only that table.
func numberedRows(t *testing.T, s *site) {
	s.write(t, "CREATE TABLE d.fresh (v INT); CREATE TABLE d.tags (v INT); INSERT INTO d.tags VALUES (1), (2)")
	s.compare(t, 0, "r1")
	s.write(t, "ALTER TABLE d.fresh ADD id SERIAL; ALTER TABLE d.tags ADD id SERIAL; RENAME TABLE d.tags TO d.labels")
	wait.For(t, "the new name", func() error {
		text := s.stored(t, health.SuspectTables, true)
		return wait.That(strings.Contains(text, "wrong rows in d.labels, because"), "got %s", text)
	})
	if out, err := s.node.Run("source", "switch", "r1"); err == nil {
		t.Fatalf("the switchover was not refused:\n%s", out)
	}
	s.compare(t, 0, "--if-older-than=1h").want(t, 0, "in the selected tables: 1 table equal")
	s.stored(t, health.SuspectTables, false)
	s.compare(t, 0, "--if-older-than=1h").want(t, 0, "nothing was compared")

	s.write(t, "CREATE TABLE d.keyed (id INT PRIMARY KEY); CREATE TABLE d.keyless (id INT, KEY (id)); "+
		"INSERT INTO d.keyed VALUES (1); INSERT INTO d.keyless VALUES (NULL), (0); "+
		"ALTER TABLE d.keyed MODIFY id BIGINT AUTO_INCREMENT; ALTER TABLE d.keyless MODIFY id INT AUTO_INCREMENT")
	if text := s.stored(t, health.SuspectTables, true); !strings.Contains(text, "wrong rows in d.keyless, because") {
		t.Errorf("got %s", text)
	}
	s.compare(t, 0, "--if-older-than=1h").want(t, 0, "in the selected tables: 1 table equal")
}
