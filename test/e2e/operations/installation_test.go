package operations

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// installation is a cluster with its servers and applications. All rounds of a test use the same one.
type installation struct {
	// rewinds means that the cluster has rejoin=rewind.
	rewinds bool

	t       *testing.T
	hosts   *rig.Hosts
	cluster *rig.Cluster
	disks   map[*rig.Node]*rig.Disk
	servers []*server
	ledger  *applications
	done    tally  // the work of people
	secret  string // the file with the password of all accounts
	// lastLeader is the node that status asks first.
	lastLeader *rig.Node
}

// The hosts of the applications, and of the badly configured clients.
const goodHost, badHost = "app", "job"

var nodeNames = []string{"n1", "n2", "n3"}

// newInstallation starts three nodes with the default settings, and two or three servers, each on its own host.
// With half of the seeds, the last server is behind a proxy. With another half, servers are rewound.
func newInstallation(t *testing.T, flavour mysqltest.Flavour, base uint64) *installation {
	dir := rig.Dir(t)
	x := &installation{t: t, secret: rig.PasswordFile(t, dir), disks: map[*rig.Node]*rig.Disk{}}
	x.hosts = rig.NewHosts(t, append([]string{"db1", "db2", "db3", goodHost, badHost}, nodeNames...)...)
	for i := range 3 - base%2 {
		x.servers = append(x.servers, startServer(t, dir, fmt.Sprintf("db%d", i+1), flavour, x.hosts))
	}
	x.servers[len(x.servers)-1].proxied = base/2%2 == 1
	disks := map[string]*rig.Disk{}
	for _, name := range nodeNames {
		disks[name] = rig.NewDisk(t, filepath.Join(dir, name+".data"))
	}
	db1 := x.servers[0]
	db1.setSemiSync("enabled", on)
	x.cluster = x.hosts.NewForwardingCluster(dir, db1.Instance, nodeNames, "--failover=auto",
		"--failover-accept-loss=after-crash") // for the rounds without strict semi-sync
	for name, n := range x.cluster.Nodes {
		x.disks[n] = disks[name]
	}
	n := x.cluster.AwaitLeader()
	db1.query("CREATE DATABASE IF NOT EXISTS d; CREATE TABLE IF NOT EXISTS d.t (id BIGINT PRIMARY KEY)")
	db1.query(rig.RepeaterSchema)
	for _, s := range x.servers {
		n.Insist("server", "add", s.Name, s.managedAddr(), "--user=manager", "--password-file", x.secret)
	}
	for _, s := range x.servers[1:] {
		n.Insist("server", "rejoin", s.Name)
	}
	if base/4%2 == 1 {
		x.allowRewinds(n)
	}
	x.lastLeader, x.ledger = n, startLedger(x, base)
	return x
}

// allowRewinds turns on the automatic rejoin with a rewind.
func (x *installation) allowRewinds(n *rig.Node) {
	x.rewinds = true
	x.servers[0].query("GRANT " + instance.Of(nil, x.mariaDB()).RewindGrants() + " ON *.* TO manager")
	n.Insist("config", "set", "rejoin=rewind")
	if x.mariaDB() {
		n.Insist("finding", "accept", "mariadb_rewind")
	}
}

func (x *installation) String() string {
	last := x.servers[len(x.servers)-1]
	text := fmt.Sprintf("%d servers %s", len(x.servers), last.Server.Version)
	if last.proxied {
		text += ", " + last.Name + " behind a proxy"
	}
	return text
}

func (x *installation) mariaDB() bool { return x.servers[0].Server.Flavour.MariaDB() }

// status returns the status of the leader, and sets lastLeader.
func (x *installation) status() (api.Status, error) {
	for range 2 {
		if slices.Contains(x.cluster.Fit(), x.lastLeader) {
			s, err := x.lastLeader.Status()
			if err == nil && s.Node.Leader && s.Source.Verdict != nil {
				return s, nil
			}
		}
		if n := x.cluster.Leader(); n != nil {
			x.lastLeader = n
		} else {
			break
		}
	}
	return api.Status{}, errors.New("no node is the leader")
}

// sourceIn returns the server that a status shows as the source.
func (x *installation) sourceIn(s api.Status) *server {
	return x.find(func(db *server) bool { return db.ServerID == s.Source.ServerID })
}

func (x *installation) named(name string) *server {
	return x.find(func(db *server) bool { return db.Name == name })
}

func (x *installation) find(is func(*server) bool) *server {
	x.t.Helper()
	i := slices.IndexFunc(x.servers, is)
	if i < 0 {
		x.t.Fatal("kingbus names a server that does not exist")
	}
	return x.servers[i]
}
