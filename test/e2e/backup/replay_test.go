package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestReplay has MEMORY tables, another time zone, and a new backup after a corrupt one.
func TestReplay(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for flavour := range strings.SplitSeq(*faultFlavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, mysqltest.Flavour(flavour), "file://"+dir)
			write := func(sql string) {
				s.query(s.source, "USE d; SET binlog_format = ROW; "+sql)
				s.awaitArchive()
			}
			write(`CREATE TABLE m (n INT) ENGINE = MEMORY; CREATE TABLE m2 LIKE m;
				INSERT INTO m VALUES (1); INSERT INTO m2 VALUES (1)`)
			write(`CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (2);
				CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE ON UPDATE CASCADE)
				/*M! WITH SYSTEM VERSIONING */; INSERT INTO c VALUES (1), (2); CREATE TABLE n (id INT PRIMARY KEY);
				CREATE TABLE u (id INT, code INT NOT NULL UNIQUE, KEY (id)); INSERT INTO u VALUES (NULL, 2), (NULL, 1)`)
			first := s.create(s.source)
			write("DELETE FROM p WHERE id = 1; UPDATE p SET id = 3; ALTER TABLE n MODIFY id BIGINT AUTO_INCREMENT")
			write(`ALTER TABLE n DROP PRIMARY KEY, MODIFY id INT NOT NULL AUTO_INCREMENT, ADD PRIMARY KEY (id);
				ALTER TABLE u MODIFY id INT AUTO_INCREMENT; CREATE TABLE e (v INT); ALTER TABLE e ADD id SERIAL`)
			write(`UPDATE m SET n = 2; INSERT INTO ledger VALUES (1); UPDATE m2 SET n = 2; UPDATE m SET n = 3;
				DROP TABLE m; CREATE TABLE m (n INT); INSERT INTO m VALUES (4); UPDATE m2 SET n = 3`)

			if o := s.restore(first, "--to", "latest"); len(o.Doubts) > 0 {
				t.Errorf("the restore has doubts: %v", o.Doubts)
			}
			s.must(os.RemoveAll(s.target()))

			s.env = []string{"TZ=" + s.oddZone()}
			s.restore(first, "--to", "latest", "--dry-run")
			write("ALTER TABLE m ADD at DATETIME DEFAULT NOW(), ADD t TEXT CHARACTER SET utf8mb4")
			rig.Wants(t, s.refused(), "could store wrong times", "+00:01/+00:01")
			s.env = []string{"TZ=ODD-0:01"} // only the server understands this form
			rig.Wants(t, s.refused(), "could store wrong times")
			s.env = nil
			second := s.create(s.source)
			s.test(first)

			write("INSERT INTO ledger VALUES (9)")
			plan := s.run(0, nil, "restore", "--into", s.target(), "--to", "latest", "--dry-run")
			rig.Wants(t, plan, "1 transaction,")
			write(`SET sql_log_bin = 0; INSERT INTO ledger VALUES (2); SET sql_log_bin = 1;
				UPDATE m2 SET n = 4; UPDATE ledger SET id = 3 WHERE id = 2`)
			rig.Wants(t, s.refused(), "cannot apply a transaction", "d.ledger")

			s.corrupt(filepath.Join(dir, "backups", second, "*.tar.zst.age"))
			rig.Wants(t, s.run(4, nil, "backup", "test"), "Make a new backup")
			third := s.create(s.source)
			s.test(third)

			write(`CREATE TABLE tokens (u CHAR(36) DEFAULT (CONCAT('', UUID()))); SET binlog_format = STATEMENT;
				CREATE TRIGGER renew BEFORE UPDATE ON tokens FOR EACH ROW SET NEW.u = SYSDATE(6);
				INSERT INTO tokens VALUES (''); UPDATE tokens SET u = ''`)
			write(`CREATE TABLE keyless (id INT UNIQUE); INSERT INTO keyless VALUES (NULL), (NULL);
				ALTER TABLE keyless MODIFY id INT AUTO_INCREMENT`)
			write("RENAME TABLE m2 TO kept; ALTER TABLE kept ENGINE = InnoDB; ALTER TABLE m ADD id SERIAL")
			o := s.keepsStopped("memory")
			rig.Wants(t, strings.Join(o.Warnings, "\n"), "`d`.`kept` may lack rows")
			rig.Wants(t, fmt.Sprint(o.Doubts), "{statement `d`.`m`", o.Plan.Last.GTID+" numbers", "{memory `d`.`kept`")
			rig.Wants(t, fmt.Sprint(o.Doubts), "a default that uses UUID()", "`d`.`renew` that uses SYSDATE()")
			rig.Wants(t, fmt.Sprint(o.Doubts), "{statement `d`.`keyless`", "without a primary key")
			s.wantMark("statement", "d.m", "{memory [d.kept]}")
			write("UPDATE kept SET n = 5")
			rig.Wants(t, s.refused(), "cannot apply a transaction", "the MEMORY table `d`.`kept`")
		})
	}
}

// keepsStopped restores with doubts that only the replay shows. To accept one of them must not start the server.
func (s *site) keepsStopped(accepted string) (o restorer.Outcome) {
	tools := mysqltest.OpenDir(s)
	const systemctl = "#!/bin/sh\ncase $1 in cat) ;; start) echo \"$*\" >$0.log ;; *) exit 3 ;; esac\n"
	s.must(os.WriteFile(tools+"/systemctl", []byte(systemctl), 0o755))
	s.env = []string{"PATH=" + tools + ":" + os.Getenv("PATH")}
	defer func() { s.env = nil }()
	text := s.run(9, &o, "restore", "into", s.target(), "--to", "latest", "--start", "db", "--despite", accepted)
	rig.Wants(s.T, text, "db was not started", "\n  systemctl start db\n")
	if _, err := os.Stat(tools + "/systemctl.log"); err == nil || o.Started || !o.Done {
		s.Errorf("the unit was started, or the directory is incomplete: %+v", o)
	}
	return o
}

// wantMark starts the restored server. Its mark must have some kinds and tables, without a GTID for them.
func (s *site) wantMark(want ...string) {
	db := s.start("marked", s.target())
	defer func() { s.must(db.Close()) }()
	var mark doubtmark.Mark
	if has, all := s.executed(db), s.executed(s.source); !all.ContainsSet(has) {
		s.Errorf("the restored server has the GTIDs %s, and the source %s", has, all)
	}
	s.query(db, "SET sql_log_bin = 0; CREATE USER reader IDENTIFIED BY '"+rig.Password+"'; "+
		"GRANT REFERENCES ON *.* TO reader")
	login := mysqlctl.Server{Host: db.Host, Port: uint16(db.Port), User: "reader", Password: rig.Password}
	s.must(mysqlctl.Patiently(nil).On(s.Context(), login, func(c mysqlctl.Conn) (err error) {
		mark, err = doubtmark.Read(s.Context(), c)
		return err
	}))
	rig.Wants(s.T, fmt.Sprint(mark.Doubts), want...)
}

// oddZone returns a file with a time zone that is one minute ahead of UTC. The machine may have no zones.
func (s *site) oddZone() string {
	const counts, zone = "\x00\x00\x00\x01\x00\x00\x00\x04", "\x00\x00\x00\x3c\x00\x00ODD\x00"
	path := filepath.Join(s.TempDir(), "zone")
	s.must(os.WriteFile(path, []byte("TZif"+strings.Repeat("\x00", 32)+counts+zone), 0o600))
	return path
}
