package operations

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"kingbus/internal/base/keys"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
	"kingbus/test/kit/zones"
)

// hazard is a row in the table of single faults.
type hazard struct {
	name  string
	roles []role
	// hit makes the fault happen, and plans its repair. The network is repaired in any case.
	hit func(*trial, *machine)
	// lasts is the least time until the repair, for a fault whose harm can come late.
	lasts time.Duration
	// pages is the role at which writes may stop, with an alert. At all others, writes must go on.
	pages role
	// deposes means that a leader with this fault must hand over.
	deposes bool
	// harmless means that no session may end, the source must stay, and the leader may change at most mostMoves times.
	harmless bool
	// neverReadOnly means that no writer may reach a read-only server, at which some applications end for good.
	neverReadOnly bool
	// setUp runs before the writers start. Optional.
	setUp func(*trial, *machine)
}

// Further roles of single faults.
const (
	follower  role = "follower"
	followers role = "followers"
	archive   role = "archive"
	resolver  role = "resolver"
	nobody    role = "nobody"
)

var (
	anyMachine = []role{source, replica, leader, follower}
	anyDisk    = []role{source, replica, leader, follower, archive}
	anyNode    = []role{leader, follower}
	theSource  = []role{source}
)

const aWhile = 35 * time.Second

var hazards = []hazard{
	{name: "no fault", roles: []role{nobody}, hit: func(*trial, *machine) {}, lasts: alertLimit},
	{name: "long statements", roles: theSource, setUp: (*trial).workWithoutCommit, hit: func(*trial, *machine) {}},

	{name: "crash", roles: anyMachine, hit: (*trial).crash},
	{name: "crash loop", roles: anyMachine, hit: (*trial).crashLoop},
	{name: "freeze", roles: anyMachine, hit: func(r *trial, m *machine) { r.later(m.freeze()) }},
	{name: "power loss", roles: anyMachine, hit: (*trial).cutPower},
	{name: "power dip of 1 s", roles: anyMachine, hit: dip(time.Second)},
	{name: "power dip of 3 s", roles: theSource, hit: dip(3 * time.Second)},
	{name: "power dip of 10 s", roles: theSource, hit: dip(10 * time.Second)},
	{
		name: "slow after its start", roles: theSource, neverReadOnly: true,
		setUp: (*trial).delayFailover, hit: (*trial).stumble,
	},
	{name: "no descriptors", roles: anyMachine, hit: (*trial).takeDescriptors, pages: source},
	{name: "log blocked", roles: anyNode, setUp: (*trial).moveLog, hit: (*trial).blockLog},

	{name: "disk hangs", roles: anyDisk, hit: onDisk((*zones.Disk).Hang), pages: source},
	{
		name: "page read hangs", roles: theSource, pages: source, setUp: (*trial).coolTable,
		hit: beforeCommit((*trial).hangReads, "SELECT SUM(CRC32(content)) FROM shop.cold FOR UPDATE"),
	},
	{
		name: "redo log hangs", roles: theSource, pages: source,
		hit: beforeCommit(onDisk((*zones.Disk).Hang), insertMegabytes("imports", 60)),
	},
	{
		name: "binlog cache hangs", roles: theSource, pages: source,
		hit:   beforeCommit(onDisk((*zones.Disk).Freeze), "UPDATE shop.imports SET content = ''"),
		setUp: func(_ *trial, m *machine) { m.server.query(insertMegabytes("imports", 1)) },
	},
	{name: "disk full", roles: anyDisk, hit: onDisk((*zones.Disk).Fill), pages: source},
	{name: "disk read-only", roles: anyMachine, hit: (*trial).abortDisk, pages: source},
	{name: "disk slow", roles: append([]role{followers}, anyMachine...), hit: (*trial).slowDisk, deposes: true},
	{name: "restarts while the mount fails", roles: []role{archive}, hit: restartWithDeadMount(false)},
	{name: "restarts while the mount hangs", roles: []role{archive}, hit: restartWithDeadMount(true)},

	{name: "cut off", roles: anyMachine, hit: (*trial).cutOff},
	{name: "link flaps", roles: anyMachine, hit: (*trial).flap},
	{name: "5 % packet loss", roles: anyMachine, hit: losePackets(5)},
	{name: "15 % packet loss", roles: anyMachine, hit: losePackets(15), lasts: aWhile, pages: source},
	{name: "30 % packet loss", roles: anyMachine, hit: losePackets(30), lasts: aWhile, pages: source, deposes: true},
	{name: "no packets to nodes", roles: anyMachine, hit: dropWithNodes("iifname %s oifname { %s }")},
	{name: "no packets from nodes", roles: anyMachine, hit: dropWithNodes("oifname %s iifname { %s }")},
	{name: "no link to the source", roles: anyNode, hit: func(r *trial, m *machine) { r.part(m, r.source.name) }},
	{name: "no link to applications", roles: anyNode, hit: func(r *trial, m *machine) { r.part(m, goodHost) }},
	{name: "new address", roles: anyMachine, hit: (*trial).move},

	{name: "first is silent", roles: []role{resolver}, hit: silence(1)},
	{name: "both are silent", roles: []role{resolver}, hit: silence(2), lasts: aWhile},
	{name: "names are denied", roles: []role{resolver}, hit: (*trial).denyNames, lasts: aWhile, harmless: true},
	{name: "crash while names are denied", roles: theSource, hit: both((*trial).denyNames, (*trial).crash)},
	{name: "crash without the first resolver", roles: []role{source, leader}, hit: both(silence(1), (*trial).crash)},

	{name: "timestamps 1 h ahead", roles: theSource, hit: skew(time.Hour)},
	{name: "timestamps 1 day behind", roles: theSource, hit: skew(-24 * time.Hour)},
	{name: "applier error", roles: []role{replica}, hit: (*trial).breakApplier},
	{name: "zone lost", roles: anyNode, hit: (*trial).loseZone},
	{name: "zone lost in a transaction", roles: theSource, hit: both(sendSlowly(2, 200), (*trial).loseFeeder)},
	{name: "crash in a transaction", roles: theSource, hit: both(sendSlowly(40, 8000), (*trial).crash)},
	{name: "cut off in an ALTER", roles: theSource, hit: (*trial).cutInAlter},
	{name: "crash after a new certificate", roles: []role{leader}, hit: both((*trial).renew, (*trial).crash)},
}

func both(first, second func(*trial, *machine)) func(*trial, *machine) {
	return func(r *trial, m *machine) {
		first(r, m)
		second(r, m)
	}
}

func (r *trial) keepDown(m *machine) {
	m.down = true
	r.later(func() { m.down = false })
}

func (r *trial) crash(m *machine) {
	r.keepDown(m)
	m.kill()
}

func (r *trial) crashLoop(m *machine) {
	for range 3 {
		m.kill()
		rig.Pause(r.t.Context(), time.Second)
		m.start()
		rig.Pause(r.t.Context(), 3*time.Second)
	}
}

func (r *trial) cutPower(m *machine) { r.cutPowerOf([]*machine{m}) }

// cutPowerOf keeps the hosts without power until the repair.
func (r *trial) cutPowerOf(some []*machine) {
	for _, m := range r.switchOff(some) {
		r.keepDown(m)
		r.later(func() { must(r.t, m.disk.Remount()) })
	}
}

// switchOff drops what the hosts have not synced, and their connections. No process can react, and no peer sees a
// connection end. It returns all that ran on the hosts.
func (r *trial) switchOff(some []*machine) []*machine {
	victims, hosts := r.onHostsOf(some), map[string]bool{}
	for _, m := range victims { // none may see the end of another
		m.freeze()
	}
	for _, m := range victims {
		r.cutOff(m)
		must(r.t, m.disk.PowerOff())
		m.kill()
		hosts[m.host] = true
	}
	for host := range hosts {
		r.hosts.Reboot(host)
	}
	return victims
}

// dip puts a host back on the network after a short power loss. Its node starts at once. Its server stays down until
// the repair, as in a long crash recovery.
func dip(length time.Duration) func(*trial, *machine) {
	return func(r *trial, m *machine) {
		victims := r.switchOff([]*machine{m})
		rig.Pause(r.t.Context(), length-time.Since(r.began))
		r.hosts.Heal()
		for _, m := range victims {
			must(r.t, m.disk.Remount())
			if m.server != nil {
				r.keepDown(m)
			}
		}
	}
}

// delayFailover lets the source return from a crash.
func (r *trial) delayFailover(*machine) {
	n := r.leader.node
	n.Insist("config", "set", "failover-delay=1h")
	r.later(func() { n.Insist("config", "set", "failover-delay=0") })
}

// stumble restarts a server, which accepts connections but does not respond for longer than the port holds a client.
// It is still read-only when it goes on.
func (r *trial) stumble(m *machine) {
	m.kill()
	rig.Pause(r.t.Context(), time.Second)
	r.cutOff(m)
	m.start()
	thaw := m.freeze()
	defer thaw()
	r.hosts.Heal()
	rig.Pause(r.t.Context(), 12*time.Second)
}

func (r *trial) cutOff(m *machine) { r.isolate(m.host) }

// takeDescriptors lets a process open no further file or connection.
func (r *trial) takeDescriptors(m *machine) {
	pid, err := m.pid()
	must(r.t, err)
	var usual unix.Rlimit
	must(r.t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &usual))
	must(r.t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: usual.Max}, nil))
	r.later(func() {
		if now, err := m.pid(); err == nil && now == pid && m.running() {
			must(r.t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &usual, nil))
		}
	})
}

// moveLog restarts a node with its log on a disk of its own. The repair appends that log to the usual one.
func (r *trial) moveLog(m *machine) {
	n, usual := m.node, m.node.Log
	r.logDisk = newDisk(r.t, r.t.TempDir(), "log")
	n.Stop()
	n.Log = filepath.Join(r.logDisk.Dir, "log")
	m.start()
	r.later(func() {
		n.Stop()
		older, err1 := os.ReadFile(usual)
		newer, err2 := os.ReadFile(n.Log)
		n.Log = usual
		must(r.t, errors.Join(err1, err2, os.WriteFile(usual, append(older, newer...), 0o600)))
	})
	n.Insist("node", "transfer", r.leader.name)
}

// blockLog also ends the link to the source, so that the nodes have something to log.
func (r *trial) blockLog(*machine) {
	onDisk((*zones.Disk).Freeze)(r, &machine{disk: r.logDisk})
	db := r.source.server
	for _, row := range db.query("SELECT id FROM information_schema.processlist WHERE user LIKE 'kingbus%'") {
		_ = db.Exec(r.t.Context(), "KILL "+row[0]) // the session may be gone
	}
}

func onDisk(fail func(*zones.Disk) (func() error, error)) func(*trial, *machine) {
	return func(r *trial, m *machine) {
		r.keepDown(m) // a start would hang or fail
		repair, err := fail(m.disk)
		must(r.t, err)
		r.later(func() { must(r.t, repair()) })
	}
}

func (r *trial) abortDisk(m *machine) {
	r.keepDown(m)
	must(r.t, m.disk.Abort())
	r.later(func() {
		m.kill()
		must(r.t, m.disk.Remount())
	})
}

// restartWithDeadMount covers the archive with a FUSE mount that has no server, and restarts one node after the other.
// Such a mount hangs while its device is open, and fails afterwards.
func restartWithDeadMount(hangs bool) func(*trial, *machine) {
	return func(r *trial, m *machine) {
		device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
		must(r.t, err)
		options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device.Fd())
		// The nodes share one kernel. With a mount further up, a node could not exit while its look-up of the
		// directory waits for that of another node.
		dir := filepath.Join(m.disk.Dir, "archive")
		must(r.t, unix.Mount("nas", dir, "fuse", 0, options))
		r.later(func() { must(r.t, unix.Unmount(dir, unix.MNT_DETACH)) })
		if hangs {
			r.later(func() { must(r.t, device.Close()) })
		} else {
			must(r.t, device.Close())
		}
		for _, name := range nodeNames {
			n := r.machines[name]
			n.node.Stop()
			n.start()
			n.node.Insist("health", "--ready")
		}
	}
}

// slowDisk makes a sync take about 200 ms.
func (r *trial) slowDisk(m *machine) {
	r.later(r.background(func(ctx context.Context) {
		if err := m.disk.Slow(ctx, 200*time.Millisecond); err != nil {
			r.t.Error(err)
		}
	}))
}

func (r *trial) isolate(hosts ...string) {
	r.hosts.Drop("iifname { %s }", strings.Join(hosts, ", "))
	r.hosts.Drop("oifname { %s }", strings.Join(hosts, ", "))
}

func (r *trial) part(m *machine, from string) {
	r.hosts.Cut([]rig.Way{{From: m.name, To: from}, {From: from, To: m.name}}, false)
}

// flap cuts the link for times below and above the timeouts of kingbus.
func (r *trial) flap(m *machine) {
	for _, seconds := range []time.Duration{1, 3, 2, 6, 3} {
		r.cutOff(m)
		rig.Pause(r.t.Context(), seconds*time.Second)
		r.hosts.Heal()
		rig.Pause(r.t.Context(), 2*time.Second)
	}
}

func losePackets(percent int) func(*trial, *machine) {
	return func(r *trial, m *machine) {
		r.hosts.Drop("iifname %s numgen random mod 100 < %d", m, percent)
		r.hosts.Drop("oifname %s numgen random mod 100 < %d", m, percent)
	}
}

func dropWithNodes(match string) func(*trial, *machine) {
	return func(r *trial, m *machine) { r.hosts.Drop(match, m, strings.Join(nodeNames, ", ")) }
}

func (r *trial) move(m *machine) {
	r.hosts.Move(m.name)
	r.later(func() { r.hosts.Move(m.name) }) // HAProxy looks up names only at its start
}

func silence(resolvers int) func(*trial, *machine) {
	return func(r *trial, _ *machine) { r.isolate(resolverNames[:resolvers]...) }
}

// denyNames returns when each node has refreshed its addresses.
func (r *trial) denyNames(*machine) {
	r.later(r.hosts.DenyNames())
	rig.Pause(r.t.Context(), 6*time.Second)
}

// skew gives events the timestamps of a wrong clock. Linux has no namespace for the time of day.
func skew(d time.Duration) func(*trial, *machine) {
	return func(r *trial, _ *machine) {
		r.shop.skew.Store(int64(d.Seconds()))
		r.later(func() { r.shop.skew.Store(0) })
	}
}

// breakApplier hides a table from the applier of a replica.
func (r *trial) breakApplier(m *machine) {
	rename := "SET sql_log_bin = 0; RENAME TABLE shop.%s TO shop.%s"
	if !m.server.Server.Flavour.MariaDB() {
		rename = "SET GLOBAL super_read_only = OFF; " + rename + "; SET GLOBAL super_read_only = ON"
	}
	m.server.query(fmt.Sprintf(rename, "orders", "hidden"))
	r.later(func() {
		m.server.query(fmt.Sprintf(rename, "hidden", "orders"))
		m.server.query("START REPLICA")
	})
}

// loseZone cuts off a node together with the source and the first resolver.
func (r *trial) loseZone(m *machine) { r.isolate(m.name, r.source.name, resolverNames[0]) }

// sendSlowly commits a large transaction, and returns while the replica receives it.
func sendSlowly(megabytes, kilobytesPerSecond int) func(*trial, *machine) {
	return func(r *trial, _ *machine) {
		r.hosts.Drop("oifname %s tcp sport 3307 limit rate over %d kbytes/second", r.replica, kilobytesPerSecond)
		must(r.t, r.shop.visit(r.t.Context(), &customer{
			name: "import", statement: insertMegabytes("imports", megabytes),
		}))
		rig.Pause(r.t.Context(), slowPace)
	}
}

// loseFeeder cuts off the source, and the node from which the replica receives. Other links get their full speed.
func (r *trial) loseFeeder(m *machine) {
	state, err := r.replica.server.QueryRow(r.t.Context(), "SHOW REPLICA STATUS")
	must(r.t, err)
	feeder := cmp.Or(state["Source_Host"], state["Master_Host"])
	must(r.t, wait.That(r.machines[feeder] != nil, "the replica follows %q, which is no node", feeder))
	var ways []rig.Way
	for other := range r.hosts.All {
		for _, lost := range []string{m.name, feeder} {
			ways = append(ways, rig.Way{From: lost, To: other}, rig.Way{From: other, To: lost})
		}
	}
	r.hosts.Cut(ways, false)
}

// cutInAlter lets an ALTER TABLE end behind a cut. A lock stands for its long work.
func (r *trial) cutInAlter(m *machine) {
	reader, err := m.server.Session(r.t.Context())
	must(r.t, err)
	defer reader.Close()
	must(r.t, reader.Exec(r.t.Context(), "BEGIN; SELECT id FROM shop.imports LIMIT 1"))
	r.later(r.background(func(ctx context.Context) {
		_ = r.shop.use(0, func(db *sql.DB) error { // the cut makes it fail
			_, err := db.ExecContext(ctx, "ALTER TABLE imports ADD COLUMN remark INT")
			return err
		})
	}))
	rig.AwaitValue(r.t, m.server.Instance,
		"SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'ALTER%'", "1")
	r.cutOff(m)
}

// renew gives the source a new key, for which only its CA vouches. The replica gets one too, or an application that
// verifies the server could not follow a failover.
func (r *trial) renew(*machine) {
	caCert, caKey, err := keys.NewAuthority(time.Now())
	must(r.t, err)
	ca, err := keys.ParseAuthority(caCert, caKey)
	must(r.t, err)
	for _, m := range []*machine{r.replica, r.source} {
		db, caFile := m.server, filepath.Join(m.disk.Dir, "data", "ca.pem") // MySQL reads it, too
		cert, key, err := ca.Issue([]string{r.source.server.Name, r.replica.server.Name}, time.Now())
		must(r.t, errors.Join(err, os.WriteFile(caFile, caCert, 0o600)))
		reload, in := "ALTER INSTANCE RELOAD TLS", filepath.Dir(caFile)
		if db.Server.Flavour.MariaDB() {
			reload, in = "FLUSH SSL", "" // its paths are absolute
		}
		for _, file := range db.query("SELECT @@ssl_cert, @@ssl_key")[0] {
			must(r.t, os.WriteFile(filepath.Join(in, file), append(cert, key...), 0o600))
		}
		db.query("SET sql_log_bin = 0; " + reload)
		r.leader.node.Insist("server", "change", db.Name, "--ssl-ca", caFile)
	}
}
