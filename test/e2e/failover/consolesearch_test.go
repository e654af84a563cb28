package failover

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestConsoleSearch finds mistakes with a browser. The servers log no names of columns.
func TestConsoleSearch(t *testing.T) {
	rig.Declare(t)
	chromium := need.Program(t, "chromium")
	t.Parallel()
	tab := newBrowser(t, chromium)
	usual := []mysqltest.Flavour{mysqltest.MySQL97}
	for _, flavour := range need.More(t, usual, append(usual, mysqltest.MariaDB118)) {
		t.Run(string(flavour), func(t *testing.T) {
			b, dir := &browser{t, tab.ctx}, rig.Dir(t)
			source := rig.StartSource(t, dir, mysqltest.Options{Flavour: flavour})
			n := rig.NewCluster(t, dir, source, 1, rig.ReadsAccounts(t, dir, source, "SELECT")...).AwaitLeader()
			for _, statements := range mistakes(flavour.MariaDB()) {
				rig.Execute(t, source, statements)
			}
			files, err := source.BinlogFiles(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			last := files[len(files)-1]
			n.Await("all mistakes", func(s api.Status) bool {
				return s.Stream.End.File == last.Name && s.Stream.End.Pos >= uint64(last.Size)
			})
			b.open("about:blank") // the page of the last node has the same name
			b.console(n)
			findDelete(b, string(flavour))
			findOthers(b, string(flavour))
			findClick(b, string(flavour))
			if flavour.MariaDB() {
				findInMariaDB(b)
			}
			showRestart(b, n)
		})
	}
}

func mistakes(mariaDB bool) []string {
	const digits = "(SELECT 0 n UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 " +
		"UNION SELECT 6 UNION SELECT 7 UNION SELECT 8 UNION SELECT 9)"
	list := []string{
		`CREATE DATABASE shop; USE shop; CREATE TABLE orders (id INT UNSIGNED PRIMARY KEY,
			customer VARCHAR(40) CHARACTER SET latin1, state ENUM('new', 'paid'), total DECIMAL(8, 2), note TEXT);
			CREATE TABLE old (id INT PRIMARY KEY, e ENUM('a')); INSERT INTO old VALUES (7, 'a');
			ALTER TABLE old DROP e`,
		`CREATE TABLE shop.Posts (id INT PRIMARY KEY, body TEXT)`,
		`INSERT INTO shop.Posts VALUES (1, CONCAT(REPEAT('word ', 200), 'draft'));
			UPDATE shop.Posts SET body = REPLACE(body, 'draft', 'final')`,
		`SET NAMES utf8mb4; INSERT INTO shop.orders SELECT 1 + a.n + 10 * b.n + 100 * c.n, 'Jörg', 'new', 19.9, NULL
			FROM ` + digits + ` a, ` + digits + ` b, ` + digits + ` c`,
		`UPDATE shop.orders SET state = 'paid', note = '` + evil + `' WHERE id = 42`,
	}
	if !mariaDB {
		return append(list, "SET binlog_transaction_compression = ON; DELETE FROM shop.orders")
	}
	// A change that cannot roll back makes the server log the rows that a savepoint undoes.
	return append(list, "DELETE FROM shop.orders", `USE shop; SET GLOBAL mysql56_temporal_format = OFF;
		CREATE TABLE times (id INT PRIMARY KEY, at DATETIME(3)); CREATE TABLE gone (at DATETIME);
		SET GLOBAL mysql56_temporal_format = ON; INSERT INTO gone VALUES ('2019-01-02 03:04:05'); DROP TABLE gone;
		CREATE TABLE plain (id INT) ENGINE = MyISAM; BEGIN; INSERT INTO times VALUES (1, '2020-02-03 04:05:06.789');
		SAVEPOINT a; DELETE FROM times; INSERT INTO plain VALUES (1); ROLLBACK TO a; COMMIT`)
}

// findDelete goes from a DELETE without WHERE to its undo command, and to the history of a row.
func findDelete(b *browser, flavour string) {
	b.search("table", "shop.ord*", "since", "30m", "kind", "delete", "min-rows", "100")
	b.await("shop.orders −1000 deleted", "1 transaction matches",
		"kingbus binlog search --table 'shop.ord*' --kind delete --since 30m --min-rows 100")
	b.examine("8-search-" + flavour)
	id := b.run(`document.querySelector("#results .gtid").textContent`)
	b.click(`document.querySelector("#results .event h2 a")`)
	b.await("shop.orders −1000 deleted", "kingbus undo "+id+" --out undo-",
		"kingbus restore replay HOST --before-gtid "+id,
		"id customer state total note", "deleted 42 Jörg paid 19.90 "+evil, "The rest is not shown")
	b.examine("9-delete-" + flavour)
	b.click(`document.querySelector("a[href$='id%3D42']")`)
	b.await("3 transactions match", "before 42 Jörg new 19.90 NULL", "after 42 Jörg paid 19.90 "+evil,
		"inserted 42 Jörg new 19.90 NULL")
	const marked = `[...document.querySelectorAll("tr.after mark")].map((m) => m.textContent[0]).join() === "p,<"`
	b.check("the changed cells are marked in the history", marked)
	b.examine("10-history-" + flavour)
	b.click(`document.querySelectorAll("#results .event h2 a")[1]`)
	b.await("Transaction at", "~1 updated", "kingbus undo ")
	b.check("the changed cells are marked in the transaction", marked)
	b.examine("11-update-" + flavour)
}

// findOthers looks at what cannot be decoded, undone or searched, and pages backwards.
func findOthers(b *browser, flavour string) {
	const noUndo = `!document.body.textContent.includes("kingbus undo")`
	b.search("table", "old", "where", "id=7")
	b.await("Matches may be missing: the columns of shop.old have numbers", "No transaction matches")
	b.examine("12-warning-" + flavour)
	b.search("table", "old", "where", "@1=7")
	b.await("1 transaction matches")
	b.click(`document.querySelector("#results .event h2 a")`)
	b.await("cannot be undone", "may have changed the table since", "@1 @2 inserted 7 [1] 1", "Not exact: ")
	b.check("a table that was altered has no undo", noUndo)
	b.examine("13-numbers-" + flavour)
	b.search("statement", "alter table%")
	b.await("1 transaction matches")
	b.click(`document.querySelector("#results .event h2 a")`)
	b.await("it has DDL", "ALTER TABLE old", "kingbus restore")
	b.check("DDL has no undo", noUndo)
	b.search("since", evil)
	b.await("neither a time")
	b.inspect()
	b.open(b.run("location.origin") + "/console/search?table=orders&since=1h&limit=2")
	b.await("−1000 deleted", "~1 updated", "2 transactions match")
	b.follow("Older transactions")
	b.await("+1000 inserted", "CREATE TABLE orders")
	b.check("the second page repeats nothing", `!document.body.textContent.includes("updated")`)
}

// findClick goes from a change at the end of a long value to its click, and back.
func findClick(b *browser, flavour string) {
	b.search("table", "shop.posts", "since", "now")
	b.await("No transaction matches", "Searched from ")
	b.check("the table exists in another case", `!document.body.innerText.includes("no table")`)
	b.do(chromedp.EmulateViewport(375, 600))
	b.search("table", "shop.posts,", "kind", "update", "until", time.Now().UTC().Format(time.DateOnly))
	b.await("1 transaction matches", "Searched from ")
	b.check("a phone shows the match", `document.querySelector(".event").getBoundingClientRect().top < 500`)
	b.click(`document.querySelector("#results .event h2 a")`)
	b.await("[…] word", "word draft", "word final")
	b.examine("15-long-value-" + flavour)
	b.follow("Related transactions of the same click")
	b.await("shop.Posts ~1 updated", "Related to ")
	b.examine("16-click-" + flavour)
	// On a busy machine, a pause can lie between the two commits.
	b.open(b.run("location.href") + "&pause=10+minutes")
	b.follow("List these transactions")
	b.await("shop.Posts ~1 updated", "shop.Posts +1 inserted")
}

// showRestart restarts the node of an open page.
func showRestart(b *browser, n *rig.Node) {
	b.follow("Overview")
	n.Kill()
	b.await("This node has not answered since", "you have to log in again")
	b.run(`document.getElementById("logout").click(), ""`)
	b.await("has not confirmed the logout")
	b.examine("17-node-down")
	b.do(chromedp.EmulateViewport(375, 400))
	b.check("the warning stays in sight",
		`(scrollTo(0, 600), scrollY > 0 && document.getElementById("offline").getBoundingClientRect().top >= 0)`)
	n.Start()
	b.await("Your session has ended", "when the node restarts")
	b.examine("18-session-ended")
	b.console(n)
}

// findInMariaDB looks at old temporal types with and without a definition, and
// at rows that a savepoint has undone.
func findInMariaDB(b *browser) {
	b.search("table", "gone", "kind", "insert")
	b.click(`document.querySelector("#results .event h2 a")`)
	b.await("shop.gone +1 inserted", "inserted [1] 2019-01-02 03:04:05", "Not exact: ")
	b.search("table", "times", "kind", "insert")
	b.await("1 transaction matches")
	b.click(`document.querySelector("#results .event h2 a")`)
	b.await(
		"shop.times +1 inserted To undo",
		"inserted 1 2020-02-03 04:05:06.789",
		"delete in shop.times · rolled back",
	)
	b.examine("14-savepoint")
	b.follow("All transactions from here on")
	b.await("Committed (UTC)", "shop.times +1 inserted")
	b.check("undone rows do not count", `!document.body.textContent.includes("deleted")`)
}

// click clicks the element that a script returns, and waits for the next page.
func (b *browser) click(element string) {
	b.t.Helper()
	b.run(`document.body.append("left behind"), ` + element + `.click(), ""`)
	wait.For(b.t, "the next page", rig.Paced(rig.PollPause, func() error {
		shown := b.text()
		return wait.That(
			strings.Contains(shown, "seen from node") && !strings.Contains(shown, "left behind"),
			"%s",
			shown,
		)
	}))
}

// follow follows the link with a text.
func (b *browser) follow(text string) {
	b.t.Helper()
	b.click(fmt.Sprintf(`[...document.links].find((a) => a.textContent === %q)`, text))
}

// search fills in an empty form with pairs of names and values, and sends it.
func (b *browser) search(fields ...string) {
	b.t.Helper()
	b.follow("Search")
	for pair := range slices.Chunk(fields, 2) {
		if pair[0] == "kind" {
			b.run(fmt.Sprintf(`document.querySelector("[name=kind][value=%s]").click(), ""`, pair[1]))
		} else {
			b.run(fmt.Sprintf(`document.querySelector("[name=%s]").value = %q`, pair[0], pair[1]))
		}
	}
	b.click(`document.querySelector("#search button")`)
}

// examine inspects the page. With -console-shots, it writes screenshots of a wide and a narrow window.
func (b *browser) examine(name string) {
	b.t.Helper()
	b.inspect()
	if *consoleShots == "" {
		return
	}
	b.save(filepath.Join(*consoleShots, name+".png"))
	b.do(chromedp.EmulateViewport(375, 1300))
	b.save(filepath.Join(*consoleShots, name+"-narrow.png"))
	b.do(chromedp.EmulateViewport(1280, 900))
}
