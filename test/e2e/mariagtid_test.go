package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

// TestMariaReplicas: MariaDB replicas with parallel appliers follow a cluster by GTID, while writers write.
// Nodes are killed, leaders too, and the replicas restart and move to other nodes. In the end, they have the
// source's tables and GTID position.
func TestMariaReplicas(t *testing.T) {
	declare(t)
	t.Parallel()
	ctx := context.Background()
	dir := evidence(t)
	src := startSource(t, dir, mysqltest.Options{
		Name: "source", Flavour: mysqltest.MariaDB118, Args: []string{"--max-binlog-size=1M"},
	})
	c := newCluster(t, dir, src, 3, "--election-timeout", electionTimeout.String())
	c.awaitLeader()
	var replicas []*mysqltest.Instance
	for flavour, mode := range map[mysqltest.Flavour]string{
		mysqltest.MariaDB1011: "conservative", mysqltest.MariaDB118: "optimistic",
	} {
		replicas = append(replicas, mysqltest.Start(t, mysqltest.Options{
			Name: mode, Flavour: flavour, Args: []string{
				"--log-slave-updates", "--slave-parallel-threads=4", "--slave-parallel-mode=" + mode,
				"--gtid-strict-mode=1",
			},
		}))
	}
	for i, rep := range replicas {
		c.nodes[c.names[i]].followMaria(ctx, rep)
	}
	w := startWriters(t, src, 3)
	rng := seed.Rand(t)
	for round := range 9 {
		pause(ctx, between(rng, 0, 2*time.Second)) // a random moment
		n := c.nodes[c.names[rng.IntN(len(c.names))]]
		rep := replicas[round%len(replicas)]
		switch round % 3 {
		case 0:
			if leader := c.leader(); leader != nil {
				n = leader
			}
			fallthrough
		case 1:
			t.Logf("%s is killed", n.name)
			n.kill()
			pause(ctx, between(rng, 0, time.Second))
			n.start()
			n.await(n.name+" is ready", func(s admin.Status) bool { return s.Ready })
		case 2:
			t.Logf("%s restarts, and moves to %s", rep.Name, n.name)
			if err := rep.Restart(ctx); err != nil {
				t.Fatal(err)
			}
			n.followMaria(ctx, rep)
		}
	}
	w.stop()
	awaitWriters(t, src)
	for _, rep := range replicas {
		awaitPosition(t, src, rep)
		if diff, err := mysqltest.CompareTables(ctx, src, rep); err != nil || diff != "" {
			t.Errorf("source and %s differ: %s %v", rep.Name, diff, err)
		}
	}
}

// followMaria makes rep, a MariaDB server, a replica of this node by GTID.
func (n *node) followMaria(ctx context.Context, rep *mysqltest.Instance) {
	n.t.Helper()
	err := rep.Exec(ctx, fmt.Sprintf("STOP SLAVE; CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=%d, "+
		"MASTER_USER='replica', MASTER_PASSWORD='%s', MASTER_CONNECT_RETRY=1, MASTER_USE_GTID=slave_pos; START SLAVE",
		n.mysqlPort, password))
	if err != nil {
		n.t.Fatal(err)
	}
}

// awaitPosition waits until a MariaDB replica has reached the GTID position of the source. The last statements
// may still be committing there.
func awaitPosition(t *testing.T, src, rep *mysqltest.Instance) {
	t.Helper()
	position := func(inst *mysqltest.Instance, name string) gtid.Position {
		text, err := inst.QueryValue(context.Background(), "SELECT @@GLOBAL."+name)
		if err != nil {
			t.Fatal(err)
		}
		at, err := gtid.ParsePosition(text)
		if err != nil {
			t.Fatal(err)
		}
		return at
	}
	wait.For(t, rep.Name+" to have the position of the source", paced(pollPause, func() error {
		got, want := position(rep, "gtid_slave_pos"), position(src, "gtid_binlog_pos")
		return wait.That(got.Equal(want), "it is at %v, the source at %v", got, want)
	}))
}
