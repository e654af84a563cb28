package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/testkit/mysqltest"
)

var consolePicture = flag.String("console-picture", "", "write the picture of the console for the docs to this file")

// browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func newBrowser(t *testing.T) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if errors.Is(err, exec.ErrNotFound) && os.Getenv("CI") == "" {
		t.Skip("this test needs chromium: apt-get install chromium")
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.WindowSize(1280, 900))...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &browser{t, ctx}
	b.open("about:blank") // starts the browser, which lives as long as the context of this call
	return b
}

func (b *browser) open(url string) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, chromedp.Navigate(url)); err != nil {
		b.t.Fatalf("%s: %v", url, err)
	}
}

// text returns what the page shows.
func (b *browser) text() string {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error() // for example, while the next page loads
	}
	return text
}

// await waits until the page shows all texts.
func (b *browser) await(texts ...string) {
	b.t.Helper()
	var shown string
	for late := time.Now().Add(patience); time.Now().Before(late); time.Sleep(50 * time.Millisecond) {
		shown = b.text()
		lacks := false
		for _, text := range texts {
			lacks = lacks || !strings.Contains(shown, text)
		}
		if !lacks {
			return
		}
	}
	b.t.Fatalf("the page lacks one of %q:\n%s", texts, shown)
}

func (b *browser) run(script string) string {
	b.t.Helper()
	out, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script))
	if err != nil {
		b.t.Fatalf("%s: %v", script, err)
	}
	return out
}

// console opens the console of a node with the address that `kingbus console` prints.
func (b *browser) console(n *node) {
	b.t.Helper()
	address, _, _ := strings.Cut(n.insist("console"), "\n")
	b.open(address)
	b.await("seen from node " + n.name)
	if at := b.run("location.href"); strings.Contains(at, "#") {
		b.t.Errorf("the code is still in the address: %s", at)
	}
}

// TestConsole looks at a cluster with a browser while the leader is killed and the source switched. Names and
// values in the binlog try to run scripts.
func TestConsole(t *testing.T) {
	t.Parallel()
	dir := evidence(t)
	options := func(name string) mysqltest.Options {
		return mysqltest.Options{Name: name, Persist: true, Args: []string{
			"--plugin-load-add=semisync_source.so", "--max-allowed-packet=1G", "--sync-binlog=1",
			"--innodb-flush-log-at-trx-commit=1", "--binlog-row-metadata=FULL",
		}}
	}
	one := startSource(t, dir, options("db1"))
	execute(t, one, "SET PERSIST rpl_semi_sync_source_timeout = 4294967295, PERSIST rpl_semi_sync_source_enabled = ON")
	c := newCluster(t, dir, one, 3)
	two := startSource(t, dir, options("db2"))
	c.follow(t.Context(), two, "n2")
	secret := passwordFile(t, dir)
	manage(t, c.awaitLeader(), one, secret)
	manage(t, c.awaitLeader(), two, secret)
	const evil = `<img src=x onerror="window.hostile=1">`
	execute(t, one, "CREATE DATABASE shop; CREATE TABLE shop.`"+evil+"` (id INT PRIMARY KEY, `<b>c</b>` TEXT, "+
		"big LONGBLOB); INSERT INTO shop.`"+evil+"` VALUES (1, '"+evil+"', NULL)")
	inserted := lastOf(t, one)
	awaitReplica(t, two, executedOf(t, one))
	execute(t, two, "SET PERSIST super_read_only = ON")

	b := newBrowser(t)
	leader := c.awaitLeader()
	watched := c.nodes["n1"]
	if leader == watched {
		watched = c.nodes["n2"]
	}
	b.console(watched)
	b.await("nothing is lost", "n1", "n2", "n3", "★ leader", one.Addr(), "✓ can take over", "1 at n2")
	if *consolePicture != "" {
		for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(5 * time.Millisecond) {
			execute(t, one, "CREATE TABLE IF NOT EXISTS shop.orders (id INT PRIMARY KEY AUTO_INCREMENT, a TEXT); "+
				"INSERT INTO shop.orders (a) VALUES (REPEAT('a', 1000))")
		}
		picture, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(*consolePicture, picture, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	leader.kill()
	b.await("! down", "★ leader")
	leader.start()
	c.awaitLeader().insist("source", "switch", "db2")
	b.await("✓ connected", two.Addr())

	// The binlog: find the transaction by its GTID, and look at its rows.
	execute(t, two, "INSERT INTO shop.`"+evil+"` VALUES (2, 'big', REPEAT('x', 100 << 20))")
	last := executedOf(t, two)
	watched.await("the large transaction", func(s admin.Status) bool { return s.Stream.Executed.ContainsSet(last) })
	b.open(fmt.Sprintf("http://127.0.0.1:%d/console/binlog?find=%s", watched.adminPort, inserted))
	b.await("shop."+evil, "+1 inserted")
	b.run(`document.querySelector("tbody a").click(), ""`)
	b.await("insert in shop."+evil, "<b>c</b>", "after", "NULL")
	b.open(fmt.Sprintf("http://127.0.0.1:%d/console/binlog?find=%s", watched.adminPort, lastOf(t, two)))
	b.await("shop."+evil, "100.0 MiB")
	if got := b.run("String(window.hostile)"); got != "undefined" {
		t.Errorf("a script from the binlog ran: %s", got)
	}
	b.run(`document.getElementById("logout").click(), ""`)
	b.await("Log in")

	execute(t, two, "FLUSH BINARY LOGS")
	file := watched.await("a new file", func(s admin.Status) bool {
		return s.Stream.Executed.ContainsSet(last) && s.Stream.End.Pos < 10<<10
	}).Stream.End.File
	slowReaders(t, fmt.Sprintf("127.0.0.1:%d", watched.mysqlPort), file, 200)
	b.console(c.awaitLeader())
	b.await("Replicas and clients: 201", "at "+watched.name) // with db1
}

// lastOf returns the GTID of the last transaction that was first committed on a server.
func lastOf(t *testing.T, inst *mysqltest.Instance) gtid.GTID {
	t.Helper()
	uuid, err := gtid.ParseUUID(inst.UUID)
	if err != nil {
		t.Fatal(err)
	}
	return executedOf(t, inst).Last(gtid.SID{UUID: uuid})
}
