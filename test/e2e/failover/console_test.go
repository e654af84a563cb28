package failover

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var consolePicture = flag.String("console-picture", "", "write the picture of the console for the docs to this file")

// browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func newBrowser(t *testing.T, path string) *browser {
	t.Helper()
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.WindowSize(1280, 900), chromedp.DisableGPU,
		chromedp.StartTimeout(wait.Limit()),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &browser{t, ctx}
	b.open("about:blank") // starts the browser, which lives as long as the context of this call
	return b
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate(url))
}

func (b *browser) do(step chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, step); err != nil {
		b.t.Fatal(err)
	}
}

// text returns what the page shows, once it has its styles and scripts.
func (b *browser) text() string {
	const script = `document.readyState === "complete" ? document.body.innerText : ""`
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script))
	if err != nil {
		return err.Error() // for example, while the next page loads
	}
	return text
}

// await waits until the page shows all texts.
func (b *browser) await(texts ...string) {
	b.t.Helper()
	wait.For(b.t, fmt.Sprintf("a page with %q", texts), rig.Paced(rig.PollPause, func() error {
		shown := b.text()
		for _, text := range texts {
			if !strings.Contains(shown, text) {
				return fmt.Errorf("it lacks %q:\n%s", text, shown)
			}
		}
		return nil
	}))
}

func (b *browser) run(script string) string {
	b.t.Helper()
	out, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script))
	if err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
	return out
}

// check checks that a script returns true.
func (b *browser) check(what, script string) {
	b.t.Helper()
	if b.run("String(Boolean("+script+"))") != "true" {
		b.t.Errorf("%s: not true: %s", what, script)
	}
}

// inspect checks that no hostile name has become an element, and that the page fits on a phone.
func (b *browser) inspect() {
	b.t.Helper()
	b.check("names are text", `!document.querySelector("img")`)
	b.do(chromedp.EmulateViewport(375, 700))
	b.run(`dispatchEvent(new Event("resize")), ""`) // the browser may send it later
	b.check("it fits on a phone", `document.querySelector("main").scrollWidth <= 375`)
	b.do(chromedp.EmulateViewport(1280, 900))
}

// console opens the console of a node with the address that `kingbus console` prints.
func (b *browser) console(n *rig.Node) {
	b.t.Helper()
	address, _, _ := strings.Cut(n.Insist("console"), "\n")
	b.run(fmt.Sprintf(`location.href = %q`, address)) // open would wait if only the code is new
	b.await("seen from node " + n.Name)
	if at := b.run("location.href"); strings.Contains(at, "#") {
		b.t.Errorf("the code is still in the address: %s", at)
	}
}

// evil is a name or value that tries to run a script.
const evil = `<img src=x onerror="alert(1)">`

// TestConsole looks at a cluster with a browser while the leader is killed and the source switched. Names and
// values in the binlog try to run scripts.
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
	c := rig.NewCluster(t, dir, one, 3)
	two := rig.StartSource(t, dir, options("db2"))
	c.Follow(t.Context(), two, "n2")
	secret := rig.PasswordFile(t, dir)
	rig.Manage(t, c.AwaitLeader(), one, secret)
	rig.Manage(t, c.AwaitLeader(), two, secret)
	// MySQL allows only letters, digits and _ in the tag of a GTID.
	rig.Execute(t, one, "CREATE DATABASE shop; CREATE TABLE shop.`"+evil+"` (id INT PRIMARY KEY, `<b>c</b>` TEXT, "+
		"big LONGBLOB); SET gtid_next = 'AUTOMATIC:script'; INSERT INTO shop.`"+evil+"` VALUES (1, '"+evil+"', NULL)")
	rig.AwaitCaughtUp(t, two, one)
	rig.Execute(t, two, "SET PERSIST super_read_only = ON")

	b := newBrowser(t, chromium)
	leader := c.AwaitLeader()
	watched := c.Nodes["n1"]
	if leader == watched {
		watched = c.Nodes["n2"]
	}
	b.console(watched)
	b.await("nothing is lost", "n1", "n2", "n3", "✓ leader", "db1\n✓ connected", "db2\n✓ can take over")
	b.await("db2\n✓ reads from n2")
	if *consolePicture != "" {
		takePicture(b, c, dir, one)
		return
	}

	b.run(`document.querySelector("#source summary").focus(), ""`)
	b.do(chromedp.KeyEvent("\r"))
	b.await("kingbus source stop")
	leader.Kill()
	b.await("! down", "✓ leader", "What to do: start it")
	b.check("a new problem leaves the rest", `document.querySelector("#chart canvas") && `+
		`document.querySelector("#source[open] summary") === document.activeElement`)
	leader.Start()
	c.AwaitLeader().Insist("source", "switch", "db2")
	b.await("db2\n✓ connected", two.Addr())

	rig.Execute(t, two, "INSERT INTO shop.`"+evil+"` VALUES (2, 'big', REPEAT('x', 100 << 20))")
	last := rig.ExecutedOf(t, two)
	watched.Await("the large transaction", func(s admin.Status) bool { return s.Stream.Executed.ContainsSet(last) })
	home := fmt.Sprintf("http://127.0.0.1:%d/console/", watched.AdminPort)
	for id, row := range map[string]string{
		one.UUID + ":script:1": "1\t" + evil + "\tNULL", lastOf(t, two).String(): "2\tbig\tnot read",
	} {
		b.open(home + "binlog?find=" + id)
		b.await(id, "shop."+evil+" +1 inserted", "100.0 MiB")
		b.inspect()
		b.run(`document.querySelector("tbody a").click(), ""`)
		b.await("insert in shop."+evil, "<b>c</b>", "after\t"+row)
		b.inspect()
	}
	b.open(home)
	b.run(`document.getElementById("logout").click(), ""`)
	b.await("Log in")
	b.console(watched)

	showCrowd(b, leader, two, secret)

	watched.Kill()
	b.await("This node has not answered since")
	if strings.Contains(b.text(), "If the source fails now") {
		t.Error("a page that is out of date says what is lost now")
	}
}

// showCrowd connects 200 replicas to a node, one of them with a hostile name. The open page must show them.
func showCrowd(b *browser, n *rig.Node, source *mysqltest.Instance, secret string) {
	t := b.t
	t.Helper()
	last := rig.ExecutedOf(t, source)
	rig.Execute(t, source, "FLUSH BINARY LOGS")
	file := n.Await("a new file", func(s admin.Status) bool {
		return s.Stream.Executed.ContainsSet(last) && s.Stream.End.Pos < 10<<10
	}).Stream.End.File
	n.Insist("user", "add", evil, "--password-file", secret)
	address := fmt.Sprintf("127.0.0.1:%d", n.MySQLPort)
	rig.SlowReaders(t, address, file, 199)
	readAs(t, address, evil, file)
	b.await("Replicas and clients: 201", "at "+n.Name) // with db1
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
	b.do(chromedp.EmulateViewport(1280, 672))
	b.await("Replicas and clients: 3")
	time.Sleep(35 * time.Second) // for the graph
	picture, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(*consolePicture, picture, 0o644); err != nil {
		t.Fatal(err)
	}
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
