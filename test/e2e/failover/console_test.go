package failover

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var consolePicture = flag.String("console-picture", "", "write the picture of the console for the docs to this file")

// evil is a name or value that tries to run a script.
const evil = `<img src=x onerror="alert(1)">`

// TestConsole looks at a cluster with a browser while an applier stops, the majority is lost, and the source
// is killed, replaced and rewound. Names and values in the binlog try to run scripts.
func TestConsole(t *testing.T) {
	rig.Declare(t)
	chromium := need.Program(t, "chromium")
	t.Parallel()
	dir := rig.Dir(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Persist: true, Args: []string{
			"--plugin-load-add=semisync_source.so", "--max-allowed-packet=1G", "--sync-binlog=1",
			"--innodb-flush-log-at-trx-commit=1", "--binlog-row-metadata=FULL",
		}}
	}
	one := rig.StartSource(t, dir, options("db1"))
	rig.Execute(t, one, "SET PERSIST rpl_semi_sync_source_timeout = 4294967295, "+
		"PERSIST rpl_semi_sync_source_enabled = ON")
	archive := "file://" + t.TempDir()
	c := rig.NewForwardingCluster(t, dir, one, 3, "--archive="+archive, "--archive-lag=1s", "--retain-age=14d")
	two := rig.StartSource(t, dir, options("db2"))
	c.Follow(t.Context(), two, "n2")
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, c.AwaitLeader(), one, secret)
	rig.Manage(t, c.AwaitLeader(), two, secret)
	rig.Execute(t, one, "CREATE DATABASE shop; CREATE TABLE shop.customers (id INT PRIMARY KEY, name TEXT); "+
		"CREATE USER app IDENTIFIED BY 'app'")
	first := one.UUID + ":script:1" // MySQL allows only letters, digits and _ in the tag of a GTID
	if !one.Server.HasTags() {
		first = "11111111-2222-3333-4444-555555555555:1"
	}
	rig.Execute(t, one, "CREATE TABLE shop.`"+evil+"` (id INT PRIMARY KEY, `<b>c</b>` TEXT, "+
		"big LONGBLOB); SET gtid_next = '"+first+"'; INSERT INTO shop.`"+evil+"` VALUES (1, '"+evil+"', NULL); "+
		"SET gtid_next = AUTOMATIC")
	rig.AwaitCaughtUp(t, two, one)
	rig.Execute(t, two, "SET PERSIST super_read_only = ON")

	b := newBrowser(t, chromium)
	watched, other := c.Nodes["n1"], c.Nodes["n2"]
	if c.AwaitLeader() == watched {
		watched, other = other, watched
	}
	b.console(watched)
	b.banner("good", "Applications can write", "Source db1 · ", "nothing is lost", "manual, to db2",
		"from the archive", "✓ leader",
		"db1\n✓ connected", "db2\n✓ can take over\napply lag 0 s · reads from n2", "retention: 14 days")
	if *consolePicture != "" {
		takePicture(b, c, dir, one)
		return
	}
	b.shoot("1-healthy")
	showStoppedApplier(b, one, two)
	showNoMajority(b, c, watched)
	showFailover(b, watched, one)
	showRewind(b, watched, one)
	showEvents(b)
	showApplications(b, other)
	showBackups(b, archive, two, secret)

	rig.Execute(t, two, "INSERT INTO shop.`"+evil+"` VALUES (2, 'big', REPEAT('x', 100 << 20))")
	last := rig.ExecutedOf(t, two)
	watched.Await("the large transaction", func(s api.Status) bool { return s.Stream.Executed.ContainsSet(last) })
	home := fmt.Sprintf("http://127.0.0.1:%d/console/", watched.AdminPort)
	showBinlog(b, home, first, map[string]string{
		first: "1 " + evil + " NULL", lastOf(t, two).String(): "2 big not read",
	})
	showLatency(b, home, two)
	b.open(home)
	b.run(`document.getElementById("logout").click(), ""`)
	b.await("Log in")
	b.check("a logout needs no explanation", `!document.body.innerText.includes("has ended")`)
	b.console(watched)

	showCrowd(b, other, two, secret)

	watched.Kill()
	b.await("This node has not answered since")
	if strings.Contains(b.text(), "If the source fails now") {
		t.Error("a page that is out of date says what is lost now")
	}
}

// showStoppedApplier stops the applier of a replica with a duplicate key, and repairs it.
func showStoppedApplier(b *browser, source, replica *mysqltest.Instance) {
	t := b.t
	unlogged := func(sql string) {
		rig.Execute(t, replica, "SET GLOBAL super_read_only = OFF; SET sql_log_bin = 0; "+sql+
			"; SET sql_log_bin = 1; SET GLOBAL super_read_only = ON")
	}
	const insert = "INSERT INTO shop.customers VALUES (1, 'private')"
	unlogged(insert)
	rig.Execute(t, source, insert)
	b.banner("good", "db2\n! applier stopped\nerror 1062 (duplicate key)", "lacks ")
	b.check("the error has no data", `!document.body.textContent.includes("private")`)
	b.shoot("2-stopped-applier")
	unlogged("DELETE FROM shop.customers")
	rig.Execute(t, replica, "START REPLICA")
	rig.AwaitCaughtUp(t, replica, source)
}

// showNoMajority kills the other nodes one by one, and starts them again.
func showNoMajority(b *browser, c *rig.Cluster, watched *rig.Node) {
	var others []*rig.Node
	for _, name := range c.Names {
		if c.Nodes[name] != watched {
			others = append(others, c.Nodes[name])
		}
	}
	b.run(`document.querySelector("#source summary").focus(), ""`)
	b.do(chromedp.KeyEvent("\r"))
	b.await("kingbus source stop")
	others[0].Kill()
	b.await("! down", "✓ leader", "What to do: start it")
	b.check(
		"a new problem leaves the rest",
		`document.querySelector("#source[open] summary") === document.activeElement`,
	)
	b.do(chromedp.KeyEvent("\r"))
	b.run(`document.activeElement.blur(), ""`)
	others[1].Kill()
	b.banner("bad", "Applications cannot write since", "no majority without "+others[0].Name+" and "+others[1].Name,
		"related problems")
	b.shoot("3-no-majority")
	b.inspect()
	rig.Wants(b.t, watched.Insist("status"), "APPLICATIONS CANNOT WRITE since", "not possible without a majority")
	b.visit("applications", others[0].Name+" ! its connections are unknown", "lacks connections of some nodes")
	b.examine("3-applications")
	b.visit("events", "This node knows no leader")
	b.follow("Overview")
	for _, n := range others {
		n.Start()
	}
	c.AwaitReady("after the loss of the majority")
	b.banner("good", "manual, to db2", "db2\n✓ can take over")
}

// showFailover kills the source, and replaces it by db2.
func showFailover(b *browser, n *rig.Node, source *mysqltest.Instance) {
	source.Kill()
	b.banner("bad", "Applications cannot write since", "db1\n! not connected", "kingbus failover")
	b.shoot("4-dead-source")
	n.Insist("source", "failover", "--despite", "loss")
	b.banner("good", "db2\n✓ connected", "db2 became the source in place of db1 (", "kingbus server rejoin db1",
		"its state cannot be read: ", "kill -9")
	b.shoot("5-after-a-failover")
}

// showBinlog looks at the rows of some transactions, by GTID. afterAccounts is the GTID
// of a transaction soon after a CREATE USER.
func showBinlog(b *browser, home, afterAccounts string, rows map[string]string) {
	for id, row := range rows {
		b.open(home + "binlog?find=" + id)
		b.await(id, "shop."+evil+" +1 inserted", "100.0 MiB")
		b.inspect()
		b.run(`document.querySelector("tbody a").click(), ""`)
		b.await("insert in shop."+evil, "<b>c</b>", "inserted "+row,
			"kingbus restore replay HOST --before-gtid "+id)
		b.inspect()
	}
	b.open(home + "binlog?find=" + afterAccounts)
	b.run(`document.querySelector("a[href*=before]").click(), ""`)
	b.await("CREATE USER", "AS <secret>")
	b.check("no hash is shown", `!document.body.textContent.includes("$A$")`)
	b.shoot("6-binlog")
}

// showLatency opens the page with the latency, which must change without a reload. A slow follower can
// miss the report of a commit, so the source goes on committing.
func showLatency(b *browser, home string, source *mysqltest.Instance) {
	b.open(home + "latency")
	b.await("Commit latency", "This is the last hour")
	before := b.text()
	wait.For(b.t, "new commits on the page", rig.Paced(time.Second, func() error {
		rig.Execute(b.t, source, "UPDATE shop.customers SET name = UUID()")
		if shown := b.text(); shown == before || !strings.Contains(shown, "The slowest commits") {
			return fmt.Errorf("it shows:\n%s", shown)
		}
		return nil
	}))
	b.shoot("7-latency")
	b.inspect()
}

// showCrowd connects 200 replicas to a node, one of them with a hostile name. The open page must show them.
func showCrowd(b *browser, n *rig.Node, source *mysqltest.Instance, secret string) {
	t := b.t
	t.Helper()
	last := rig.ExecutedOf(t, source)
	rig.Execute(t, source, "FLUSH BINARY LOGS")
	file := n.Await("a new file", func(s api.Status) bool {
		return s.Stream.Executed.ContainsSet(last) && s.Stream.End.Pos < 10<<10
	}).Stream.End.File
	n.Insist("user", "add", evil, "--password-file", secret)
	address := fmt.Sprintf("127.0.0.1:%d", n.MySQLPort)
	rig.SlowReaders(t, address, file, 199)
	readAs(t, address, evil, file)
	b.await("Replicas and clients: 201", "at "+n.Name) // with the managed db1
	b.run(`document.querySelectorAll("details").forEach((box) => { box.open = true; }), ""`)
	b.await("("+evil+")", "kingbus replica kill ")
	b.inspect()
}

// readAs starts a dump with an account.
func readAs(t *testing.T, address, user, file string) {
	t.Helper()
	c, err := mysql.Dial(t.Context(), mysql.ClientConfig{
		Address: address, User: user, Password: []byte(rig.Password), TLSMode: mysql.TLSRequired,
		ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := c.Exec(t.Context(), "SET @source_binlog_checksum = @@global.binlog_checksum"); err != nil {
		t.Fatal(err)
	}
	const from4AsServer77 = "\x04\x00\x00\x00" + "\x00\x00" + "\x4d\x00\x00\x00"
	if err := c.Command(append([]byte{mysql.ComBinlogDump}, from4AsServer77+file...)); err != nil {
		t.Fatal(err)
	}
}

// takePicture adds replicas, and takes the picture for the docs while the source commits.
func takePicture(b *browser, c *rig.Cluster, dir string, source *mysqltest.Instance) {
	t := b.t
	rig.Execute(t, source, "CREATE TABLE shop.orders (id INT PRIMARY KEY AUTO_INCREMENT, a TEXT)")
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	writer.Go(func() {
		inserts := strings.Repeat("INSERT INTO shop.orders (a) VALUES (REPEAT('a', 1000)); DO SLEEP(0.01); ", 200)
		for ctx.Err() == nil {
			_ = source.Exec(ctx, inserts) // the picture shows whether it works
		}
	})
	for name, node := range map[string]string{"reports": "n1", "backup": "n3"} {
		options := mysqltest.Options{Name: name, Args: []string{"--report-host=" + name}}
		c.Follow(t.Context(), rig.StartSource(t, dir, options), node)
	}
	b.do(chromedp.EmulateViewport(1280, 720))
	c.AwaitLeader().Insist("config", "set", "kingbus_failover=auto")
	b.await("Replicas and clients: 3", "automatic, to db2")
	time.Sleep(15 * time.Second) // for the rates
	b.save(*consolePicture)
}

// lastOf returns the GTID of the last transaction that was first committed on a server.
func lastOf(t *testing.T, inst *mysqltest.Instance) gtid.GTID {
	t.Helper()
	uuid, err := gtid.ParseUUID(inst.UUID)
	if err != nil {
		t.Fatal(err)
	}
	return rig.ExecutedOf(t, inst).Last(gtid.SID{UUID: uuid})
}
