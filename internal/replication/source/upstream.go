package source

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// A source may get transactions from elsewhere: over replication channels, or as a member of a group.
// If that stops, the source still sends heartbeats. This file asks the source about it.

// tolerableLag is how far a source may be behind its upstream and still count as current. The
// servers report whole seconds, and their clocks differ.
const tolerableLag = 5 * time.Second

// sight is what one look at the source's channels and group has shown.
type sight struct {
	replicates bool          // the source has a channel or a group
	stopped    bool          // it may lack transactions of any age
	lag        time.Duration // otherwise, how far it is behind
	// unnoticed is how long the source may have been cut off before it lost its connection.
	unnoticed time.Duration
	// reason says why the source is stale, and action what to do. They are "" if it is current.
	reason, action string
	// unknown says what the account may not see, and grant how to allow that.
	unknown, grant string
	// blind means that the source gets transactions from elsewhere, and the account may not see whether it still does.
	blind bool
}

// stop records a channel or a group from which the source gets nothing. The first one counts.
func (s *sight) stop(reason, action string) {
	if !s.stopped {
		s.stopped, s.reason, s.action = true, reason, action
	}
}

// behind records a lag in seconds. The longest one counts.
func (s *sight) behind(seconds, upstream string) {
	n, err := strconv.ParseUint(seconds, 10, 31)
	if lag := time.Duration(n) * time.Second; err == nil && !s.stopped && lag > max(s.lag, tolerableLag) {
		s.lag, s.reason = lag, "the source lags behind "+upstream
		s.action = "wait until it has caught up, or follow a server that is current"
	}
}

// upstreamTalk asks one server about its channels and its group.
type upstreamTalk struct {
	c       instance.Conn
	version string // of the server
	user    string
	// own is the server_id of kingbus. A channel from kingbus cannot bring anything that kingbus lacks.
	own uint32
	sight
}

// askUpstream looks at the source over a connection of its own. SHOW REPLICA STATUS can wait for a
// commit, so the asker must not send it.
func (p *Puller) askUpstream(ctx context.Context) (_ sight, err error) {
	c := p.upstream.Take(ctx)
	if c == nil {
		if c, err = dial(ctx, &p.cfg); err != nil {
			return sight{}, err
		}
	}
	defer func() { p.upstream.Put(ctx, c, err) }()
	if err := liftRowLimit(ctx, c); err != nil {
		return sight{}, err
	}
	t := upstreamTalk{c: c, version: p.Status().Version, user: p.cfg.User, own: p.cfg.Stream.Status().Identity.ServerID}
	err = t.ask(ctx)
	return t.sight, err
}

func (t *upstreamTalk) ask(ctx context.Context) error {
	v, err := instance.Show(ctx, t.c, "SHOW GLOBAL VARIABLES WHERE Variable_name IN "+
		"('wsrep_on', 'wsrep_provider', 'group_replication_group_name', 'replica_net_timeout', 'slave_net_timeout')")
	if err != nil {
		return err
	}
	s := instance.State{Known: instance.Role, Variables: v, Version: t.version}
	if s.Grouped() && (!s.On("wsrep_on") || v["wsrep_provider"] != "none") {
		if err := t.askCluster(ctx, s); err != nil {
			return err
		}
	}
	if err := s.Add(ctx, t.c, instance.Channels); err != nil {
		return err
	}
	if grant, hidden := s.Hidden(instance.Channels); hidden {
		t.mayNot("whether the source is a replica", grant)
		if !t.c.MariaDB() { // a link needs the same privilege, so somebody has revoked it
			t.blind = true
		} else if err := t.inferReplica(ctx, s); err != nil {
			return err
		}
	}
	for _, c := range append([]instance.Channel{s.Channel}, s.Others...) {
		if c != nil && c["Source_Server_Id"] != strconv.FormatUint(uint64(t.own), 10) {
			t.channel(c, s)
		}
	}
	return nil
}

// inferReplica recognizes a MariaDB replica by its variables, which need no privilege. A promoted replica keeps its
// gtid_slave_pos, too, but is writable, logs its own transactions, and runs no applier.
func (t *upstreamTalk) inferReplica(ctx context.Context, s instance.State) error {
	v, err := instance.Show(ctx, t.c, "SHOW GLOBAL VARIABLES WHERE Variable_name IN "+
		"('gtid_slave_pos', 'gtid_binlog_pos', 'read_only')")
	if err != nil {
		return err
	}
	status, err := instance.Show(ctx, t.c, "SHOW GLOBAL STATUS LIKE 'Slaves_running'")
	applies := cmp.Or(status["slaves_running"], "0") != "0"
	applied, _ := gtid.ParsePosition(v["gtid_slave_pos"]) // a value that was cut off is no evidence
	logged, _ := gtid.ParsePosition(v["gtid_binlog_pos"])
	replicated := !logged.IsEmpty() && gtid.Progress{Applied: applied}.HasPosition(logged)
	if applies || !s.Grouped() && !applied.IsEmpty() && (replicated || closedBy(v) != "") {
		t.unknown, t.blind = "the account may not see whether the source still replicates", true
	}
	return err
}

// mayNot records that the account lacks a privilege.
func (t *upstreamTalk) mayNot(what, privilege string) {
	t.unknown = "the account may not see " + what
	t.grant = fmt.Sprintf("on the source: GRANT %s TO %s", privilege, instance.Literal(t.user))
}

// showGroupLag returns the age of the oldest transaction of its group that the source is applying.
const showGroupLag = "SELECT TIMESTAMPDIFF(SECOND, MIN(applying_transaction_original_commit_timestamp), NOW()) " +
	"AS age FROM performance_schema.replication_applier_status_by_worker " +
	"WHERE channel_name = 'group_replication_applier' AND applying_transaction_original_commit_timestamp > 0"

const errUnknownColumn = 1054 // ER_BAD_FIELD_ERROR

// askCluster judges the place of the source in its Galera cluster or its group.
func (t *upstreamTalk) askCluster(ctx context.Context, s instance.State) error {
	const (
		joinGalera = "let the node join its cluster again, or follow a node that is synced"
		joinGroup  = "let it join again (START GROUP_REPLICATION), or follow a member that is online. If it has left " +
			"for good, run UNINSTALL PLUGIN group_replication on it"
	)
	t.replicates = true
	m, err := s.ReadMember(ctx, t.c)
	switch galera := s.On("wsrep_on"); {
	case err != nil:
	case galera && m.Minority:
		t.stop("the source is not in the primary component of its Galera cluster", joinGalera)
	case galera && m.State != "Synced":
		t.stop("the source is not synced with its Galera cluster: its state is "+printable(m.State), joinGalera)
	case galera:
	case m.State != "ONLINE":
		t.stop("the source is not an online member of its group", joinGroup)
	case m.Minority:
		t.stop("the source does not reach a majority of its group", "fix the network, or follow a member that does")
	default:
		var oldest map[string]string
		oldest, err = instance.Row(ctx, t.c, showGroupLag)
		t.behind(oldest["age"], "its group")
	}
	switch {
	case instance.Denied(err):
		t.mayNot("whether the source is still in its group", "SELECT ON performance_schema.*")
		t.blind = true
	case wire.IsCode(err, errUnknownColumn):
		t.unknown = "kingbus reads the lag in a group only from MySQL 8.0 or later"
	default:
		return err
	}
	return nil
}

// channel judges a channel of a server.
func (t *upstreamTalk) channel(c instance.Channel, s instance.State) {
	t.replicates = true
	upstream := printable(c["Source_Host"] + ":" + c["Source_Port"])
	if c["Replica_IO_Running"] == "Yes" && c["Replica_SQL_Running"] == "Yes" {
		t.behind(c["Seconds_Behind_Source"], upstream)
		return
	}
	name := printable(c.Name())
	state := "has stopped"
	if c["Replica_IO_Running"] != "No" && c["Replica_SQL_Running"] == "Yes" {
		state = "has no connection"
		// Until this timeout, a replica whose network has broken reports that it is connected, and has no lag.
		timeout := cmp.Or(s.Variables["replica_net_timeout"], s.Variables["slave_net_timeout"])
		seconds, _ := strconv.ParseUint(timeout, 10, 31) // 0 if the server has neither variable
		t.unnoticed = max(t.unnoticed, time.Duration(seconds)*time.Second)
	}
	t.stop(fmt.Sprintf("the source is a replica of %s, and its replication %s", upstream, state), fmt.Sprintf(
		"repair its replication (%s), or follow a server that is current. If it was promoted, "+
			"remove the channel: %s", s.StartChannel(name), strings.Join(s.RemoveChannel(name), "; ")))
}
