package failover

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/internal/node/archiving"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// showRewind brings the former source back with an errant transaction, rewinds it, and kills it again.
func showRewind(b *browser, n *rig.Node, former *mysqltest.Instance) {
	t := b.t
	rig.Restart(t, former)
	n.Insist("server", "rejoin", "db1")
	b.await("db1\n✓ can take over")
	wait.For(t, "an overview without the advice of the failover", rig.Paced(rig.PollPause, func() error {
		all := b.run("document.body.textContent")
		return wait.That(!strings.Contains(all, "not a replica yet") && !strings.Contains(all, "kill -9"), "%s", all)
	}))
	b.examine("5-rejoined")
	wait.For(t, "an errant transaction", rig.Paced(rig.CommandPause, func() error { // a fence may come between
		return former.Exec(t.Context(), "SET GLOBAL super_read_only = OFF; SET sql_log_bin = 0; "+
			"GRANT ALL ON *.* TO manager; SET sql_log_bin = 1; "+
			"INSERT IGNORE INTO shop.customers VALUES (2, 'private'); SET GLOBAL super_read_only = ON")
	}))
	n.Insist("server", "rejoin", "db1", "--rewind")
	b.visit("rewinds", "Rewind 1 of db1 ✓ done", "by an operator · 1 row", former.UUID, "kingbus server rewinds 1")
	b.check("a rewind has no data", `!document.body.textContent.includes("private")`)
	b.examine("5-rewinds")
	former.Kill()
}

// showEvents finds who has asked for the failover.
func showEvents(b *browser) {
	b.follow("Events")
	b.await("rewind 1 of db1", "Advice at that time: db2 ")
	b.examine("5-events")
	b.run(`document.querySelector("[name=kind]").value = "failover_begun"`)
	b.click(`document.querySelector("form button")`)
	b.await("manual failover", "Loss: ", "kingbus events --kind failover_begun")
	b.check("the first event names its token", `document.querySelector("[data-label=by]").innerText.includes("token")`)
	b.check("other kinds are left out", `!document.body.innerText.includes("rewind 1")`)
}

// showApplications finds an application of another node.
func showApplications(b *browser, through *rig.Node) {
	var application sync.WaitGroup
	defer application.Wait()
	ctx, stop := context.WithCancel(b.t.Context())
	defer stop()
	application.Go(func() {
		for ; ctx.Err() == nil; rig.Pause(ctx, rig.CommandPause) { // an election can close the connection
			stayConnected(ctx, through.PrimaryListen)
		}
	})
	b.visit("applications?address=127.0.0.1", through.Name+" connections: 1", "Hosts: 1", "Connections: 1",
		"kingbus source connections --address 127.0.0.1")
	b.examine("5-applications")
	b.visit("applications?address=:1", "No connections were found")
}

// stayConnected holds a connection until it fails, or ctx ends.
func stayConnected(ctx context.Context, address string) {
	c, err := mysql.Dial(ctx, mysql.ClientConfig{
		Address: address, User: "app", Password: []byte("app"), TLSMode: mysql.TLSRequired,
		ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		return
	}
	defer c.Close()
	for ; err == nil && ctx.Err() == nil; rig.Pause(ctx, rig.CommandPause) {
		_, err = c.Exec(ctx, "DO 1")
	}
}

// showBackups looks at backups whose tests have passed and failed, and runs a command of the page. The soak adds a
// real backup.
func showBackups(b *browser, archive string, source *mysqltest.Instance, secret string) {
	t := b.t
	run := func(args ...string) string {
		out, err := rig.Command(t.Context(), t, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	var texts []string
	if need.More(t, false, true) {
		rig.Execute(t, source, "CREATE USER dba IDENTIFIED BY '"+rig.Password+"'; GRANT ALL ON *.* TO dba; "+
			"INSTALL PLUGIN clone SONAME 'mysql_clone.so'")
		flags := []string{
			"--archive", archive, "--work-dir", mysqltest.OpenDir(t),
			"--mysqld", mysqltest.Installed(t, source.Server.Flavour),
		}
		run(append([]string{
			"backup", "create", "--unencrypted", "--from", source.Addr(), "--user=dba", "--password-file", secret,
		}, flags...)...)
		run(append([]string{"backup", "test"}, flags...)...)
		texts = []string{"✓ tested · restores from", "tables equal"}
	}
	passed, id := storeBackup(t, archive, ""), storeBackup(t, archive, evil)
	texts = append(texts, passed+" ✓ tested · restores from", id+" ! FAILED", "FAILED: "+evil)
	b.visit("backups", texts...)
	b.run(`document.querySelectorAll("details").forEach((box) => { box.open = true; }), ""`)
	b.await("3 of 3 tables equal", "kingbus backup test --backup "+passed, "kingbus restore into DIR")
	b.examine("5-backups")
	list := b.run(`[...document.querySelectorAll(".command code")].pop().textContent`)
	rig.Wants(t, run(strings.Fields(strings.ReplaceAll(list, "'", ""))[1:]...), id)
}

// storeBackup stores an empty directory as a backup with a test, and returns its ID. Without a failure, it has passed.
func storeBackup(t *testing.T, archive, failure string) string {
	a, _, err := archiving.FromSettings(t.Context(), config.Archive{URL: archive}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var upload *backups.Upload
	wait.For(t, "the state in the archive", func() (err error) {
		upload, err = backups.New(a).Begin(t.Context(), true)
		return err
	})
	defer upload.Close()
	m, err := upload.Put(t.Context(), t.TempDir(), backups.Manifest{
		History: 1, Position: binlog.Position{File: "binlog.000001", Pos: 4}, Committed: time.Now(),
		Server: backups.Server{Name: evil},
	}, backups.Details{}, nil)
	if err == nil {
		err = backups.New(a).PutResult(t.Context(), backups.Result{
			Backup: m.ID, Restored: m.ID, Ended: m.Ended, Failure: failure, Tables: 3, Equal: 3,
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return m.ID
}
