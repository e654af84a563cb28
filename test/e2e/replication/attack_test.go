package replication

import (
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

var attackTime = flag.Duration("attack", 5*time.Second, "how long TestAttack attacks")

// attack is one way to harm a node. Several clients repeat it until the test ends.
type attack struct {
	clients int
	do      func(ctx context.Context, n *rig.Node)
}

// attacks need no account, or only the account small, which has no privilege except replication.
func attacks(compressed string) map[string]attack {
	small := func(f func(ctx context.Context, c *mysql.Client)) func(context.Context, *rig.Node) {
		return func(ctx context.Context, n *rig.Node) {
			c, err := n.LoginAs(ctx, "small", rig.Password)
			if err != nil {
				return
			}
			defer c.Close()
			stop := context.AfterFunc(ctx, func() { _ = c.Close() })
			defer stop()
			f(ctx, c)
		}
	}
	long := append(binary.LittleEndian.AppendUint32([]byte{mysql.ComBinlogDump}, 4), make([]byte, 6)...)
	long = append(long, bytes.Repeat([]byte{'x'}, 15<<20)...)
	half := append([]byte{0xff, 0xff, 0xef, 0, mysql.ComQuery}, bytes.Repeat([]byte{'x'}, 12<<20)...)
	return map[string]attack{
		"failed logins with long names": {2, func(ctx context.Context, n *rig.Node) {
			if c, err := n.LoginAs(ctx, strings.Repeat("u", 70_000), "wrong"); err == nil {
				_ = c.Close()
			}
		}},
		"wrong passwords from the replica's address": {2, func(ctx context.Context, n *rig.Node) {
			if c, err := n.LoginAs(ctx, "replica", "wrong"); err == nil {
				_ = c.Close()
			}
		}},
		"silent connections to the peer port": {300, func(ctx context.Context, n *rig.Node) {
			var d net.Dialer
			c, err := d.DialContext(ctx, "tcp", n.Listen)
			if err != nil {
				return
			}
			defer c.Close()
			stop := context.AfterFunc(ctx, func() { _ = c.Close() })
			defer stop()
			_, _ = c.Read(make([]byte, 1))
		}},
		"events of a compressed transaction": {8, small(func(ctx context.Context, c *mysql.Client) {
			_ = c.Command([]byte("\x03SHOW BINLOG EVENTS IN '" + compressed + "'"))
			<-ctx.Done()
		})},
		"a long file name": {2, small(func(ctx context.Context, c *mysql.Client) { _, _ = c.Do(ctx, long) })},
		"half a command": {8, small(func(ctx context.Context, c *mysql.Client) {
			_, _ = c.Conn().NetConn().Write(half)
			<-ctx.Done()
		})},
		"all connections": {500, small(func(ctx context.Context, _ *mysql.Client) { <-ctx.Done() })},
	}
}

// TestAttack attacks all nodes at once, without an account and with the account small. Meanwhile, a
// semi-synchronous source commits, and a replica follows. No commit hangs, the replica and an
// administrator can always log in, and the nodes stay within their memory limits. The log shows the
// times.
func TestAttack(t *testing.T) {
	rig.Declare(t)
	ctx := context.Background()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source", Args: []string{
		"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-enabled=1",
		"--rpl-semi-sync-source-timeout=4294967295", "--max-allowed-packet=128M",
	}})
	const limit = 512 << 20
	c := rig.NewCluster(t, dir, src, 3, "--memory-limit=512MiB")
	leader := c.AwaitLeader()
	passwordFile := filepath.Join(dir, "accounts.pw")
	if err := os.WriteFile(passwordFile, []byte(rig.Password), 0o600); err != nil {
		t.Fatal(err)
	}
	leader.Insist("user", "add", "small", "--require-tls=false", "--password-file", passwordFile)
	leader.Insist("user", "add", "dba", "--super", "--password-file", passwordFile)
	replica := mysqltest.Start(t, mysqltest.Options{Name: "replica"})
	c.Follow(ctx, replica, "n2")
	if err := src.Exec(ctx, "CREATE DATABASE z; CREATE TABLE z.t (a LONGBLOB); FLUSH BINARY LOGS; "+
		"SET binlog_transaction_compression = ON; INSERT INTO z.t VALUES (REPEAT('\\0', 60000000))"); err != nil {
		t.Fatal(err)
	}
	l := rig.StartLedger(t, src, 2)
	aside := startAside(t, src)
	stop := startAttacks(ctx, c)
	var most int64
	var logins loginTimes
	for end := time.Now().Add(*attackTime); time.Now().Before(end); {
		for _, n := range c.Nodes {
			logins.check(ctx, t, n)
			used, err := anonymous(n.Proc.Cmd.Process.Pid)
			if err != nil {
				t.Fatal(err)
			}
			most = max(most, used)
		}
		if err := replica.Exec(ctx, "STOP REPLICA IO_THREAD; START REPLICA IO_THREAD"); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
	}
	rounds := stop()
	l.Stop()
	t.Logf("%d attacks; the largest node had %d MiB; the slowest commit took %v, without semi-sync %v; "+
		"the slowest of %d logins took %v, %d needed another try",
		rounds, most>>20, l.Slowest, aside(), logins.all, logins.slowest, logins.again)
	if most > limit {
		t.Errorf("a node has %d MiB, its limit is %d", most>>20, limit>>20)
	}
	if l.Slowest > wait.Limit() {
		t.Errorf("a commit took %v", l.Slowest)
	}
	for _, n := range c.Nodes {
		n.Await("every node is ready", func(s api.Status) bool { return s.Ready })
	}
	rig.AwaitCaughtUp(t, replica, src)
	l.Check(t, replica)
}

// startAttacks begins all attacks on all nodes. The returned function ends them, and returns their
// number.
func startAttacks(ctx context.Context, c *rig.Cluster) func() int64 {
	attacking, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	var rounds atomic.Int64
	for _, a := range attacks("binlog.000002") {
		for i := range a.clients {
			all.Go(func() {
				for attacking.Err() == nil {
					a.do(attacking, c.Nodes[c.Names[i%len(c.Names)]])
					rounds.Add(1)
					rig.Pause(attacking, 10*time.Millisecond)
				}
			})
		}
	}
	return func() int64 {
		stop()
		all.Wait()
		return rounds.Load()
	}
}

// startAside commits without binlog, and so without waiting for kingbus. Its times show how long
// the source and the machine need. The returned function ends it, and returns the longest time.
func startAside(t *testing.T, src *mysqltest.Instance) func() time.Duration {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	s, err := src.Session(ctx)
	if err == nil {
		err = s.Exec(ctx, "CREATE TABLE z.aside (a INT); SET sql_log_bin = 0")
	}
	if err != nil {
		t.Fatal(err)
	}
	var slowest time.Duration
	var done sync.WaitGroup
	done.Go(func() {
		for ctx.Err() == nil {
			began := time.Now()
			if err := s.Exec(context.WithoutCancel(ctx), "INSERT INTO z.aside VALUES (1)"); err != nil {
				t.Error(err)
				return
			}
			slowest = max(slowest, time.Since(began))
			rig.Pause(ctx, 10*time.Millisecond)
		}
	})
	return func() time.Duration {
		stop()
		done.Wait()
		_ = s.Close()
		return slowest
	}
}

// loginTimes are the login times of the replica and of administrators.
type loginTimes struct {
	all, again int // logins that failed at first
	slowest    time.Duration
}

// check logs in on both ports of a node. On a busy machine, a login may fail because the client
// itself is too slow, but it must soon succeed.
func (l *loginTimes) check(ctx context.Context, t *testing.T, n *rig.Node) {
	t.Helper()
	port := func(user string) func() error {
		return func() error {
			c, err := n.LoginAs(ctx, user, rig.Password)
			if err == nil {
				_ = c.Close()
			}
			return err
		}
	}
	for name, try := range map[string]func() error{
		"the replica": port("replica"), "an administrator": port("dba"),
		"the API": func() error {
			n.Client.CloseIdleConnections()
			_, err := n.Status()
			return err
		},
	} {
		began := time.Now()
		err := try()
		l.all++
		if err != nil {
			l.again++
			t.Logf("%s, %s under attack: %v", n.Name, name, err)
		}
		if err != nil {
			wait.For(t, "a login of "+name+" on "+n.Name, try)
		}
		l.slowest = max(l.slowest, time.Since(began))
	}
}
