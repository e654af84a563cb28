package cdc

import (
	"context"
	"database/sql"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/child"
	"kingbus/test/kit/haproxy"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestPools runs Connector/J, Go's driver and HAProxy with the settings of the manual. Across reloads, a
// switchover, a failover, a restart and the loss of a node, they go on writing, lose no commit, and read no old data.
// The soak adds MariaDB's driver, and the faults in recipes_test.go.
func TestPools(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.JavaClients.Build(t)
	dir := rig.Dir(t)
	plugin := "--plugin-load-add=semisync_source.so"
	one := rig.StartSource(t, dir, mysqltest.Options{Name: "db1", Args: []string{
		plugin, "--rpl-semi-sync-source-enabled=1", "--rpl-semi-sync-source-timeout=4294967295", "--sync-binlog=1",
		"--innodb-flush-log-at-trx-commit=1",
	}})
	newCluster := need.More(t, rig.NewForwardingCluster, rig.NewForwardingClusterWithNetwork)
	c := newCluster(t, dir, one, 3, "--source-heartbeat=500ms", "--drain-timeout=20s")
	two := rig.StartSource(t, dir, mysqltest.Options{Name: "db2", Args: []string{
		plugin, "--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1",
	}})
	n := c.Nodes["n3"]
	c.Follow(t.Context(), two, n.Name)
	rig.Execute(t, one, "CREATE DATABASE shop; CREATE TABLE shop.java (id INT); CREATE TABLE shop.go (id INT); "+
		"CREATE TABLE shop.maria (id INT); "+
		"CREATE USER shop IDENTIFIED BY 'PASSWORD' REQUIRE SSL; GRANT SELECT, INSERT ON shop.* TO shop")
	rig.Execute(t, one, rig.RepeaterSchema)
	p := startPools(t, c)
	awaitCheck(t, n, "GRANT PROCESS ON *.* TO ")
	for _, inst := range []*mysqltest.Instance{one, two} {
		rig.Manage(t, n, inst, rig.PasswordFile(t, dir))
	}
	rig.Execute(t, two, "SET PERSIST super_read_only = ON")
	p.awaitWrites("the start")

	awaitCheck(t, n, "All connected clients use primary-listen")
	direct, err := sql.Open("mysql", "shop:PASSWORD@tcp("+one.Addr()+")/?tls=skip-verify") // from the nodes' host
	if err != nil || direct.Ping() != nil {
		t.Fatalf("no direct connection: %v", err)
	}
	awaitCheck(t, n, "primary-listen is bypassed by 1 of")
	_ = direct.Close()

	r := p.startReaders(one, two)
	r.await(two)
	if need.More(t, false, true) {
		p.localFaults(one)
		r.faults(one, two)
	}
	r.proxy.Kill()

	repeaters := rig.Repeating{TLS: 2, Plain: 2, Addresses: []string{p.address, c.Nodes["n2"].Primary()}}.Start(t)
	p.drain("n2", c.Nodes["n2"].Primary(), one, func() {})
	repeaters.Check(one, "a restart")
	p.reload()
	c.SwitchSource(nil, two, false)
	p.awaitWrites("a reload and a switchover")
	repeaters.Check(two, "a reload and a switchover")
	repeaters.Stop()

	p.reload()
	two.Pause() // it closes no connection
	n.Insist("source", "failover")
	p.awaitWrites("a reload and a failover")
	two.Kill()

	c.Nodes["n1"].Kill()
	p.awaitWrites("the loss of the first node")
	p.compare(one)
}

// awaitCheck waits until `kingbus check` succeeds, and prints a text.
func awaitCheck(t *testing.T, n *rig.Node, want string) {
	t.Helper()
	var out string
	wait.For(t, "the check to say "+want, rig.Paced(rig.CommandPause, func() (err error) {
		out, err = n.Run("check", "--all", "--goal", "no-loss")
		return wait.That(err == nil && strings.Contains(out, want), "%v\n%s", err, out)
	}))
	t.Log(out)
}

// pools are applications and HAProxy. An application, its table and its log have the same name.
type pools struct {
	t       *testing.T
	cluster *rig.Cluster
	names   []string
	haproxy haproxy.Binary
	recipe  haproxy.Recipe
	address string // of HAProxy
	config  string
	current *haproxy.Proxy
}

func startPools(t *testing.T, c *rig.Cluster) *pools {
	t.Helper()
	binary, err := haproxy.Find(t.Context(), nil)
	if err != nil {
		need.Lacks(t, err)
	}
	product.Track(t, "docs/find-source.md", "docs/primary-listen.md")
	p := &pools{t: t, cluster: c, names: []string{"go"}, haproxy: binary, address: freeAddress(t)}
	ca := p.create("ca.pem")
	p.recipe.CA = ca.Name()
	pairs := []string{ // what the page says for servers with self-signed certificates
		"mysql.corp:3306", p.address, "tls=true", "tls=skip-verify", "verify-full", "trust", "VERIFY_CA", "REQUIRED",
	}
	for i, name := range c.Names { // the nodes of tests have no TLS at their HTTP API
		n, host := c.Nodes[name], []string{"db1:6446", "r1:6446", "k3:6446"}[i]
		proxy := httputil.NewSingleHostReverseProxy(
			&url.URL{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", n.AdminPort)})
		proxy.Transport, proxy.ErrorLog = n.Client.Transport, log.New(io.Discard, "", 0)
		api := httptest.NewTLSServer(proxy)
		t.Cleanup(api.Close)
		_ = pem.Encode(ca, &pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw}) // HAProxy checks the file
		p.recipe.Nodes[i] = haproxy.Node{Primary: n.Primary(), API: api.Listener.Addr().String()}
		pairs = append(pairs, host, n.Primary())
	}
	setting := func(page, pattern string) string {
		return strings.NewReplacer(pairs...).Replace(printed(t, page, pattern))
	}
	if p.config, err = p.recipe.Writes(p.address); err != nil {
		t.Fatal(err)
	}
	p.reload()

	p.startJava("java", strings.Replace(setting("docs/production.md", `jdbc:mysql:\S+`),
		"//", "//"+refusing(t, wire.ErServerShutdown, wire.ErServerShutdown, wire.ErConCount), 1))
	if need.More(t, false, true) {
		p.startJava("maria", setting("docs/production.md", `jdbc:mariadb:\S+`))
	}

	db, err := sql.Open("mysql", setting("docs/production.md", `\S+@tcp\(\S+`))
	if err != nil {
		t.Fatal(err)
	}
	var writer sync.WaitGroup
	out := p.create("go.log")
	writer.Go(func() { usePool(t.Context(), db, out) })
	t.Cleanup(writer.Wait)
	return p
}

// printed returns the first match of a pattern in a page.
func printed(t *testing.T, page, pattern string) string {
	t.Helper()
	product.Track(t, page)
	text, err := os.ReadFile(filepath.Join(product.Root(t), page))
	found := regexp.MustCompile(pattern).Find(text)
	if found == nil {
		t.Fatalf("%s lacks %s: %v", page, pattern, err)
	}
	return string(found)
}

func freeAddress(t *testing.T) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", rig.FreePort(t))
}

// refusing returns the addresses of ports that refuse all clients as a node does, each with a comma after it.
// Connector/J must go on to the next address.
func refusing(t *testing.T, codes ...uint16) (addresses string) {
	t.Helper()
	for _, code := range codes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				wire.Reject(c, wire.Errorf(code, "kingbus: try another node"))
			}
		}()
		addresses += l.Addr().String() + ","
	}
	return addresses
}

// drain restarts a node while a statement waits for a lock. The statement reaches the node through an address, and
// succeeds. HAProxy only avoids the node. The function meanwhile runs during the drain.
func (p *pools) drain(name, address string, source *mysqltest.Instance, meanwhile func()) {
	t, n := p.t, p.cluster.Nodes[name]
	t.Helper()
	holder, err := source.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close()
	if err := holder.Exec(t.Context(), "DO GET_LOCK('drain', 0)"); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("mysql", "shop:PASSWORD@tcp("+address+")/?tls=skip-verify")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	result := make(chan error, 1)
	go func() { result <- db.QueryRow("SELECT GET_LOCK('drain', 600)").Scan(new(int)) }()
	wait.For(t, "the statement to wait", func() error {
		if len(result) > 0 {
			t.Fatalf("it has ended: %v", <-result)
		}
		rows, err := source.Query(t.Context(),
			"SELECT state FROM information_schema.processlist WHERE info LIKE 'SELECT GET_LOCK%'")
		return wait.That(len(rows) == 1, "it has not arrived: %v", err)
	})
	n.ExpectEnd()
	n.Proc.Signal(syscall.SIGTERM)
	wait.For(t, "HAProxy to avoid the node", func() error {
		out := p.current.Log()
		return wait.That(strings.Contains(out, "source/k"+name[1:]+" is stopping"), "it has printed:\n%s", out)
	})
	if s, err := n.Status(); err != nil || s.Ready {
		t.Errorf("a node that drains is ready, or has no status: %v", err)
	}
	meanwhile()
	_ = holder.Close()
	if err := errors.Join(<-result, n.AwaitEnd()); err != nil {
		t.Errorf("a statement during the stop, or the stop: %v", err)
	}
	n.Start()
	p.awaitWrites("the restart of a node")
}

// usePool does the same as Pool.java. It closes db when ctx ends.
func usePool(ctx context.Context, db *sql.DB, out io.Writer) {
	defer db.Close()
	for id := 1; ctx.Err() == nil; id++ {
		_, err := db.ExecContext(ctx, "INSERT INTO go VALUES (?)", id)
		if err == nil {
			fmt.Fprintln(out, "confirmed", id)
			err = db.QueryRowContext(ctx, "SELECT 1 FROM go WHERE id = ?", id).Scan(new(int))
		}
		if errors.Is(err, sql.ErrNoRows) {
			fmt.Fprintln(out, "stale", id)
		} else if err != nil {
			fmt.Fprintln(out, "error", err)
		}
		rig.Pause(ctx, 50*time.Millisecond)
	}
}

func (p *pools) create(name string) *os.File {
	p.t.Helper()
	f, err := os.OpenFile(filepath.Join(p.cluster.Dir, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = f.Close() })
	return f
}

func (p *pools) startJava(name, jdbc string) {
	p.t.Helper()
	p.names = append(p.names, name)
	cmd := cdctest.Java("connectorj", jdbc, name)
	cmd.Args[slices.Index(cmd.Args, "Follow")] = "Pool"
	out := p.create(name + ".log")
	cmd.Stdout, cmd.Stderr = out, out
	process, err := child.Start(cmd)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(process.Kill)
}

// lines returns the rest of each complete line of a log that begins with a prefix.
func (p *pools) lines(name, prefix string) (found []string) {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join(p.cluster.Dir, name+".log"))
	if err != nil {
		p.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok && strings.HasSuffix(rest, "\n") {
			found = append(found, strings.TrimSpace(rest))
		}
	}
	return found
}

// reload starts a new HAProxy. The old one keeps its connections.
func (p *pools) reload() {
	p.t.Helper()
	p.current = p.startHAProxy(p.config, p.current)
}

// startHAProxy waits for a successful check.
func (p *pools) startHAProxy(config string, replaces *haproxy.Proxy) *haproxy.Proxy {
	p.t.Helper()
	next, err := p.haproxy.Start(haproxy.Options{
		Dir: p.cluster.Dir, Config: haproxy.LogChecks + config, Connections: 200, Replaces: replaces,
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(next.Kill)
	wait.For(p.t, "a check of HAProxy", func() error {
		out := next.Log()
		return wait.That(strings.Contains(out, "Layer7 check passed"), "it has printed:\n%s", out)
	})
	return next
}

func (p *pools) awaitWrites(after string) {
	p.t.Helper()
	for _, name := range p.names {
		before := len(p.lines(name, "confirmed "))
		wait.For(p.t, "commits of "+name+" after "+after, func() error {
			return wait.That(len(p.lines(name, "confirmed ")) >= before+5, "errors: %q", p.lines(name, "error "))
		})
		p.t.Logf("after %s, %s has had the errors %q", after, name, p.lines(name, "error "))
	}
}

// compare checks that the source has each confirmed row once, and that no read has missed one.
func (p *pools) compare(source *mysqltest.Instance) {
	p.t.Helper()
	for _, name := range p.names {
		confirmed := p.lines(name, "confirmed ")
		rows, err := source.Query(p.t.Context(),
			"SELECT id FROM shop."+name+" WHERE id IN ("+strings.Join(confirmed, ",")+") ORDER BY id")
		if got := slices.Concat(rows...); err != nil || !slices.Equal(got, confirmed) {
			p.t.Errorf("%s: the source has the rows %v, want %v: %v", name, got, confirmed, err)
		}
		if stale := p.lines(name, "stale "); len(stale) > 0 {
			p.t.Errorf("%s has not seen its own rows %v", name, stale)
		}
	}
}
