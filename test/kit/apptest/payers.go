package apptest

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"

	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/child"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// Payers are workers that use real frameworks in their default settings. Each one numbers its payments. A payment is
// a transaction of 0.2 s with two rows, which the worker repeats after any error, as the manual advises. No key
// prevents a duplicate. A worker reports each attempt as a line: its own number, that of the payment, and then "ok" or
// the error.
type Payers struct {
	site *Site
	// Clients names the frameworks and drivers. Each one has workersEach workers.
	Clients   []string
	stops     []func()
	processes []*cdctest.Process
	checked   []int // the progress at the last call of CheckOnce

	mu     sync.Mutex
	paid   []int          // the last confirmed payment of each worker
	errors map[string]int // by client, since the last call of Errors
}

const workersEach = 2

// StartPayers starts Django, HikariCP with both Java drivers, and Go's database/sql, each with and without TLS.
func (s *Site) StartPayers() *Payers {
	s.T.Helper()
	cdctest.JavaClients.Build(s.T)
	python := s.NewContainer("python3-django", "python3-mysqldb")
	s.CreateDatabase("shop")
	rig.Execute(s.T, s.Source, "CREATE TABLE shop.payments "+
		"(id BIGINT AUTO_INCREMENT PRIMARY KEY, worker INT, n INT, part INT, KEY (worker, n))")
	p := &Payers{site: s, errors: map[string]int{}}
	const at = "://" + Database + "/shop?allowPublicKeyRetrieval=true&sslMode="
	django := slices.Concat(p.add("Django", "DISABLED"), p.add("Django, TLS", "REQUIRED"))
	java := slices.Concat(
		p.add("HikariCP, Connector/J", "jdbc:mysql"+at+"DISABLED"),
		p.add("HikariCP, Connector/J, TLS", "jdbc:mysql"+at+"REQUIRED"),
		p.add("HikariCP, MariaDB's driver", "jdbc:mariadb"+at+"disable"),
		p.add("HikariCP, MariaDB's driver, TLS", "jdbc:mariadb"+at+"trust"))
	native := slices.Concat(p.add("Go", "false"), p.add("Go, TLS", "skip-verify"))
	p.run("django", python.Command(context.Background(),
		slices.Concat([]string{"python3", "-c", djangoPayers, rig.Password}, django)...))
	p.run("hikari", child.Through(s.Web.Through(),
		cdctest.JavaClass("connectorj", "Payments", slices.Concat([]string{rig.Password}, java)...)))
	p.runGo(native)
	p.checked = make([]int, len(p.paid))
	p.AwaitProgress()
	return p
}

// add registers a client. It returns the number of each of its workers, followed by how that one connects.
func (p *Payers) add(client, how string) (args []string) {
	p.Clients = append(p.Clients, client)
	for range workersEach {
		args = append(args, strconv.Itoa(len(p.paid)), how)
		p.paid = append(p.paid, 0)
	}
	return args
}

func (p *Payers) run(name string, cmd *exec.Cmd) {
	process := cdctest.Start(p.site.T, p.site.Dir, name, cmd, func(line []byte) { p.note(string(line)) })
	p.processes = append(p.processes, process)
	p.stops = append(p.stops, func() { process.End(p.site.T) })
}

func (p *Payers) note(line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var worker, n int
	var result string
	_, err := fmt.Sscan(line, &worker, &n, &result)
	switch {
	case err != nil || worker < 0 || worker >= len(p.paid):
		p.site.T.Errorf("a worker has printed %q", line)
	case result == "ok":
		p.paid[worker] = n
	default:
		client := p.Clients[worker/workersEach]
		p.errors[client]++
		p.site.T.Logf("%s %s: %.150s", time.Now().UTC().Format(rig.Clock), client, line)
	}
}

// djangoPayers keeps its connections, as Django does with CONN_MAX_AGE. Its driver is mysqlclient.
const djangoPayers = `import itertools, os, random, sys, threading, time
from django.conf import settings
from django.db import Error, connections, transaction
host, port = "` + Database + `".split(":")
login = dict(ENGINE="django.db.backends.mysql", NAME="shop", USER="shop", PASSWORD=sys.argv[1], HOST=host, PORT=port)
settings.configure(DATABASES={
    "default": {}, "DISABLED": dict(login), "REQUIRED": dict(login, OPTIONS={"ssl": {"cipher": "DEFAULT"}})})
stopping = threading.Event()

def pay(worker: str, db: str, n: int) -> bool:
    insert, result = "INSERT INTO payments (worker, n, part) VALUES (%s, %s, %s)", "ok"
    try:
        with transaction.atomic(db), connections[db].cursor() as cursor:
            cursor.execute(insert, [worker, n, 1])
            time.sleep(0.2)
            cursor.execute(insert, [worker, n, 2])
    except Error as e:
        result = repr(e)
        connections[db].close()
    os.write(1, f"{worker} {n} {result}\n".encode())
    return result == "ok"

def work(worker: str, db: str) -> None:
    with connections[db].cursor() as cursor:
        cursor.execute("SHOW STATUS LIKE 'Ssl_version'")
        assert bool(cursor.fetchone()[1]) == (db == "REQUIRED"), "the driver ignores the setting for TLS"
    for n in itertools.count(1):
        while not pay(worker, db, n):
            time.sleep(0.1)
        if stopping.wait(random.random() / 10):
            return

for args in zip(sys.argv[2::2], sys.argv[3::2]):
    threading.Thread(target=work, args=args).start()
sys.stdin.read()
stopping.set()
`

// runGo starts workers in this process. args are those of add.
func (p *Payers) runGo(args []string) {
	t := p.site.T
	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	stop := func() {
		cancel()
		workers.Wait()
	}
	t.Cleanup(stop)
	p.stops = append(p.stops, stop)
	for pair := range slices.Chunk(args, 2) {
		cfg, err := mysql.ParseDSN("shop:" + rig.Password + "@tcp(" + Database + ")/shop?tls=" + pair[1])
		must(t, err)
		cfg.Logger = &mysql.NopLogger{}
		cfg.DialFunc = p.site.Web.Dial
		connector, err := mysql.NewConnector(cfg)
		must(t, err)
		workers.Go(func() {
			db := sql.OpenDB(connector)
			defer func() { _ = db.Close() }()
			for n := 1; ctx.Err() == nil; rig.Pause(ctx, rand.N(100*time.Millisecond)) {
				if err := pay(t.Context(), db, pair[0], n); err != nil {
					p.note(fmt.Sprintf("%s %d %v", pair[0], n, err))
					continue
				}
				p.note(fmt.Sprintf("%s %d ok", pair[0], n))
				n++
			}
		})
	}
}

func pay(ctx context.Context, db *sql.DB, worker string, n int) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after Commit
	const insert = "INSERT INTO payments (worker, n, part) VALUES (?, ?, ?)"
	if _, err := tx.ExecContext(ctx, insert, worker, n, 1); err != nil {
		return err
	}
	rig.Pause(ctx, 200*time.Millisecond)
	if _, err := tx.ExecContext(ctx, insert, worker, n, 2); err != nil {
		return err
	}
	return tx.Commit()
}

func (p *Payers) progress() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.paid)
}

// AwaitProgress waits until each worker has confirmed a payment that it has begun after this call.
func (p *Payers) AwaitProgress() {
	p.site.T.Helper()
	before := p.progress()
	wait.For(p.site.T, "a new payment of each worker", func() error {
		for worker, n := range p.progress() {
			if n < before[worker]+2 {
				return fmt.Errorf("%s has confirmed %d payments", p.Clients[worker/workersEach], n)
			}
		}
		return nil
	})
}

// Errors returns how many errors each client has got since the last call.
func (p *Payers) Errors() (byClient map[string]int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	byClient, p.errors = p.errors, map[string]int{}
	return byClient
}

// CheckOnce reports the payments that the source has stored twice since the last call, so that the log shows which
// action has caused them.
func (p *Payers) CheckOnce() {
	t := p.site.T
	t.Helper()
	var recent []string
	for worker, n := range p.checked {
		recent = append(recent, fmt.Sprintf("worker = %d AND n >= %d", worker, n))
	}
	p.checked = p.progress()
	rows, err := p.site.Source.Query(t.Context(), "SELECT worker, n FROM shop.payments WHERE "+
		strings.Join(recent, " OR ")+" GROUP BY worker, n HAVING COUNT(*) > 2")
	must(t, err)
	if len(rows) > 0 {
		t.Errorf("these payments (worker, n) are stored twice: %v", rows)
	}
}

// Finish stops the workers. The source must have each confirmed payment exactly once, and no other. Finish returns
// the number of payments of each client.
func (p *Payers) Finish() map[string]int {
	t := p.site.T
	t.Helper()
	for _, stop := range p.stops {
		stop()
	}
	rows, err := p.site.Source.Query(t.Context(),
		"SELECT worker, n, GROUP_CONCAT(part ORDER BY id) FROM shop.payments GROUP BY worker, n")
	must(t, err)
	stored := map[string]string{}
	for _, row := range rows {
		stored[strings.Join(row[:2], " ")] = row[2]
	}
	payments := map[string]int{}
	for worker, last := range p.progress() {
		client := p.Clients[worker/workersEach]
		payments[client] += last
		for n := 1; n <= last; n++ {
			key := fmt.Sprint(worker, n)
			if stored[key] != "1,2" {
				t.Errorf("%s: payment %s has the rows %q, want 1,2", client, key, stored[key])
			}
			delete(stored, key)
		}
	}
	if len(stored) > 0 {
		t.Errorf("payments are stored that no worker has confirmed: %v", stored)
	}
	return payments
}
