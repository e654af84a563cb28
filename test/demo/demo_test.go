package demo

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/wait"
)

// TestMain is also the process that TestOwnerKilled kills.
func TestMain(m *testing.M) {
	if program := os.Getenv("DEMO_TEST_OWN"); program != "" {
		own(program)
		return
	}
	goleak.VerifyTestMain(m)
}

// output collects what the demo writes.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// buildKingbus builds the real program.
func buildKingbus(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kingbus")
	product.Build(t, path)
	return path
}

// TestDemo runs the demo as with --seconds, which kills the leader and then the source. Then it
// changes a replica, and the comparison must fail.
func TestDemo(t *testing.T) {
	need.Servers(t)
	program := buildKingbus(t)
	for _, nodes := range need.More(t, []int{3}, []int{1, 3}) {
		t.Run(fmt.Sprintf("nodes=%d", nodes), func(t *testing.T) {
			t.Parallel()
			testDemo(t, program, nodes)
		})
	}
}

// startDemo starts nodes, servers and writers. They end with the test, which shows their logs if it has failed.
func startDemo(t *testing.T, cfg Config) (*demo, *output) {
	t.Helper()
	out := new(output)
	cfg.Out = out
	d := newDemo(cfg)
	t.Cleanup(func() {
		if t.Failed() {
			d.keepLogs()
		}
		if err := d.close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(out.String())
		}
	})
	if err := d.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d, out
}

func testDemo(t *testing.T, program string, nodes int) {
	d, out := startDemo(t, Config{
		Kingbus:  program,
		Duration: 6 * time.Second,
		Rate:     200,
		Writers:  2,
		Nodes:    nodes,
		Replicas: min(nodes, 2),
		Kill:     true,
	})
	first := d.source
	if err := d.run(t.Context()); err != nil {
		t.Fatalf("run: %v", err)
	}
	wanted := []string{") and has caught up, ", " was killed", " rows are back", "\nEQUAL: db"}
	if nodes > 1 {
		wanted = append(
			wanted, "kills the leader of the nodes\n", " leads now, ", "kill -9 db1: the demo kills the source",
			"kingbus has made "+d.source.Name+" the source", "applications write again", "when the source was killed",
			"db1 is back as a replica",
		)
	}
	wanted = append(wanted, "See it in a browser: http://", "within a minute", d.newConsole)
	if text, err := exec.Command(d.newConsole).CombinedOutput(); err != nil || !bytes.Contains(text, []byte("/#")) {
		t.Errorf("%s: got %s (%v), want an address", d.newConsole, text, err)
	}
	if measured := *d.watch.lag.replicas.Load(); !slices.Equal(measured, d.watch.replicas) {
		t.Errorf("the lag is measured at %v, but the replicas are %v", measured, d.watch.replicas)
	}
	for _, k := range d.nodes {
		if strings.Contains(d.console, k.admin+"/") && nodes > 1 && strings.Contains(out.String(), "kill -9 "+k.name) &&
			strings.Count(out.String(), " leads now, ") == 1 { // otherwise, another node led in between
			t.Errorf("the console was that of %s, which the demo has killed", k.name)
		}
	}
	for _, want := range wanted {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	if (d.source == first) != (nodes == 1) || !slices.Contains(d.servers(), first) {
		t.Errorf("%s is the source, and %s runs: %v", d.source.Name, first.Name, first.Running())
	}
	scripts := map[string]string{d.source.Name: d.source.UUID}
	for _, inst := range d.replicas {
		scripts[inst.Name] = inst.UUID
	}
	for i, k := range d.nodes {
		scripts[k.name] = d.watch.now().nodes[i].status.Node.ServerUUID
	}
	for name, want := range scripts {
		text, err := exec.Command(d.folder.File(name), "-e", "SELECT @@server_uuid").CombinedOutput()
		if err != nil || want == "" || !strings.Contains(string(text), want) {
			t.Errorf("script %s: got %s (%v), want the uuid %s", name, text, err, want)
		}
	}
	testDifferences(t, d)
	testClose(t, d)
}

// killSources kills the source several times, as people do with --seconds=0.
func killSources(t *testing.T, d *demo, times int) {
	observe := func(done func() error) func() error {
		return func() error {
			time.Sleep(redraw)
			if err := d.cause(d.observe(d.work.ctx, "")); err != nil {
				t.Fatal(err)
			}
			return done()
		}
	}
	for range times {
		wait.For(t, "the kill of the source", observe(func() error {
			killed, err := d.killSource()
			return cmp.Or(err, wait.That(killed, "%s", d.trouble()))
		}))
		wait.For(t, "the recovery", observe(func() error { return wait.That(d.trouble() == "", "%s", d.trouble()) }))
	}
}

// TestSilentNode: a replica leaves a node that neither responds nor closes its connections. With MySQL's default
// timeout, that takes longer than a test waits. Before that, the open-ended demo must have no problem. In the soak, it
// must also survive two failovers.
func TestSilentNode(t *testing.T) {
	need.Servers(t)
	t.Parallel()
	d, _ := startDemo(t, Config{Kingbus: buildKingbus(t), Rate: 1, Writers: 1, Nodes: 3, Replicas: 1})
	wait.For(t, "a status without problems", func() error {
		time.Sleep(redraw)
		st, err := api.OpGetTopology.Call(t.Context(), d.nodes[0].client())
		return cmp.Or(err, wait.That(len(st.Problems) == 0, "it has %+v", st.Problems))
	})
	if !d.expireBinlogs(t.Context()) {
		t.Error("the binlog files of a long demo would not expire")
	}
	killSources(t, d, need.More(t, 0, 2))
	connected := func(not string) (node string) {
		wait.For(t, "a connection of the replica", func() error {
			r, err := d.watch.askReplica(t.Context(), d.watch.replicas[0])
			node = r.node
			return cmp.Or(err, wait.That(r.connected && node != not, "it is %s", r.link()))
		})
		return node
	}
	first := connected("")
	pid := d.nodes[slices.IndexFunc(d.nodes, func(k *kingbus) bool { return k.name == first })].process().pid
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // otherwise, close kills it
	connected(first)
}

// TestPictures takes the pictures of the docs. Their notes must fit what the program prints.
func TestPictures(t *testing.T) {
	need.Servers(t)
	t.Parallel()
	var out output
	folder := t.TempDir()
	err := Run(t.Context(), Config{
		Kingbus: buildKingbus(t), Rate: 100, Writers: 1, Nodes: 3, Replicas: 2, Pictures: folder, Out: &out,
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for name, want := range map[string]string{"status.svg": "nothing is lost", "source-lost.svg": "kingbus failover"} {
		text, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (%v)", name, want, err)
		}
	}
}

// testClose checks that nothing is left.
func testClose(t *testing.T, d *demo) {
	t.Helper()
	var pids []int
	for _, k := range d.nodes {
		pids = append(pids, k.process().pid)
	}
	if err := d.close(); err != nil {
		t.Error(err)
	}
	paths := []string{d.folder.Path}
	for _, inst := range d.all {
		paths = append(paths, inst.Dir)
	}
	for _, path := range paths {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is still there: %v", path, err)
		}
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			t.Errorf("kingbus (pid %d) still runs: %v", pid, err)
		}
	}
}

func testDifferences(t *testing.T, d *demo) {
	t.Helper()
	if err := d.replicas[0].Exec(t.Context(), "SET GLOBAL super_read_only = OFF"); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ sql, want string }{
		{"SET sql_log_bin = 0; UPDATE shop.writers SET done = done + 1 WHERE id = 2", "writer 2 has "},
		{"SET sql_log_bin = 0; UPDATE shop.writers SET done = done - 1 WHERE id = 2; " +
			"UPDATE shop.customers SET balance = balance + 0.01 WHERE id = 7", "`shop`.`customers`"},
		{"INSERT INTO shop.ledger (writer, customer, amount, booked) VALUES (1, 1, 1, NOW(6))",
			"transactions of its own: " + d.replicas[0].UUID},
	} {
		if err := d.replicas[0].Exec(t.Context(), tc.sql); err != nil {
			t.Fatal(err)
		}
		err := d.verify(t.Context())
		if !errors.Is(err, ErrNotEqual) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("after %s: got %v, want a difference with %q", tc.sql, err, tc.want)
		}
	}
}

func TestInterrupted(t *testing.T) {
	program := filepath.Join(t.TempDir(), "kingbus")
	if err := child.WriteScript(program, "#!/bin/sh\n", 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := Run(
		ctx,
		Config{Kingbus: program, Duration: time.Second, Rate: 1, Writers: 1, Nodes: 3, Replicas: 2, Out: &output{}},
	)
	if !errors.Is(err, ErrInterrupted) {
		t.Errorf("got %v, want ErrInterrupted", err)
	}
}

func TestConfig(t *testing.T) {
	good := Config{Kingbus: "/bin/sh", Rate: 1, Writers: 1, Nodes: 3, Replicas: 2, Out: &output{}}
	if err := good.check(); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Config){
		"no rate":         func(c *Config) { c.Rate = 0 },
		"much too fast":   func(c *Config) { c.Rate = MaxRate + 1 },
		"no writers":      func(c *Config) { c.Writers = 0 },
		"many writers":    func(c *Config) { c.Writers = MaxWriters + 1 },
		"no nodes":        func(c *Config) { c.Nodes = 0 },
		"many nodes":      func(c *Config) { c.Nodes = MaxNodes + 1 },
		"no replicas":     func(c *Config) { c.Replicas = 0 },
		"many replicas":   func(c *Config) { c.Replicas = MaxReplicas + 1 },
		"negative pause":  func(c *Config) { c.KillEvery = -1 },
		"negative time":   func(c *Config) { c.Duration = -1 },
		"missing program": func(c *Config) { c.Kingbus = "/nowhere/kingbus" },
	} {
		c := good
		change(&c)
		if err := c.check(); !errors.Is(err, ErrUsage) {
			t.Errorf("%s: got %v, want ErrUsage", name, err)
		}
	}
}

// fakeKingbus returns a kingbus whose program is a shell script.
func fakeKingbus(t interface{ Fatal(...any) }, dir, script string) *kingbus {
	k := &kingbus{
		name:   "kingbus",
		path:   filepath.Join(dir, "program"),
		log:    filepath.Join(dir, "kingbus.log"),
		notice: func(string, ...any) {},
		delay:  time.Millisecond,
	}
	if err := child.WriteScript(k.path, "#!/bin/sh\n"+script+"\n", 0o700); err != nil {
		t.Fatal(err)
	}
	return k
}

func TestKingbusThatCannotRun(t *testing.T) {
	k := fakeKingbus(t, t.TempDir(), "echo the disk is gone; exit 3")
	err := k.run(t.Context())
	if starts := k.process().starts; err == nil || !strings.Contains(err.Error(), "the disk is gone") ||
		starts != maxQuick {
		t.Errorf("got %v after %d starts, want what the log says after %d", err, starts, maxQuick)
	}
	k.path = "/nowhere/kingbus"
	if err := k.run(t.Context()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want os.ErrNotExist", err)
	}
}

// own starts a program as kingbus, creates a folder, prints its name, and waits to be killed.
func own(program string) {
	f, err := child.NewFolder("", "kingbus-demo-")
	if err != nil {
		fmt.Println(err)
		return
	}
	k := &kingbus{
		name:   "kingbus",
		path:   program,
		log:    f.File("kingbus.log"),
		notice: func(string, ...any) {},
		delay:  time.Second,
	}
	go func() { _ = k.run(context.Background()) }()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	if err := wait.Until(ctx, func() error { return wait.That(k.process().alive, "it does not run") }); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(k.process().pid, f.Path)
	select {}
}

// If the demo is killed, neither processes nor folders may remain.
func TestOwnerKilled(t *testing.T) {
	k := fakeKingbus(t, t.TempDir(), "exec sleep 1000")
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "DEMO_TEST_OWN="+k.path)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, readErr := bufio.NewReader(stdout).ReadString('\n')
	if err := cmd.Process.Kill(); err != nil {
		t.Error(err)
	}
	_ = cmd.Wait() // it was killed
	fields := strings.Fields(line)
	if readErr != nil || len(fields) != 2 {
		t.Fatalf("the process said %q (%v), want a pid and a folder", line, readErr)
	}
	pid, err := strconv.Atoi(fields[0])
	if err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the end of the process and the directory", func() error {
		_, err := os.Stat(fields[1])
		gone := ended(pid)
		return wait.That(gone && errors.Is(err, os.ErrNotExist), "pid %d ended: %v; %s: %v", pid, gone, fields[1], err)
	})
}

// ended says whether a process is gone, or a zombie that its new parent does not wait for.
func ended(pid int) bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err != nil || strings.Contains(string(text), ") Z ")
}
