package source

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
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
	// reason says why the source is stale, and action what to do. They are "" if it is current.
	reason, action string
	// unknown says what the account may not see, and grant how to allow that.
	unknown, grant string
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
	c       instance.Querier
	version string // of the server
	user    string
	// own is the server_id of kingbus. A channel from kingbus cannot bring anything that kingbus lacks.
	own uint32
	sight
}

// askUpstream looks at the source over a connection of its own. SHOW REPLICA STATUS can wait for a
// commit, so the asker must not send it.
func (p *Puller) askUpstream(ctx context.Context) (sight, error) {
	c, err := dial(ctx, &p.cfg)
	if err != nil {
		return sight{}, err
	}
	defer func() { _ = c.Quit() }() // the source ends the session in any case
	t := upstreamTalk{c: c, version: p.Status().Version, user: p.cfg.User, own: p.cfg.Stream.Status().Identity.ServerID}
	err = t.ask(ctx)
	return t.sight, err
}

func (t *upstreamTalk) ask(ctx context.Context) error {
	res, err := t.c.Query(ctx, "SHOW GLOBAL VARIABLES WHERE Variable_name IN "+
		"('wsrep_on', 'wsrep_provider', 'group_replication_group_name')")
	if err != nil {
		return err
	}
	switch v := instance.ByName(res.Rows); {
	case v["wsrep_on"] == "ON" && v["wsrep_provider"] != "none":
		err = t.askGalera(ctx)
	case v["group_replication_group_name"] != "":
		err = t.askGroup(ctx)
	}
	if err != nil {
		return err
	}
	return t.askChannels(ctx)
}

// mayNot records that the account lacks a privilege.
func (t *upstreamTalk) mayNot(what, privilege string) {
	t.unknown = "the account may not see " + what
	t.grant = fmt.Sprintf("on the source: GRANT %s TO '%s'", privilege, strings.ReplaceAll(t.user, "'", "''"))
}

func (t *upstreamTalk) askGalera(ctx context.Context) error {
	res, err := t.c.Query(ctx, instance.ShowGalera)
	if err != nil {
		return err
	}
	const action = "let the node join its cluster again, or follow a node that is synced"
	t.replicates = true
	switch v := instance.ByName(res.Rows); {
	case v["wsrep_cluster_status"] != "Primary":
		t.stop("the source is not in the primary component of its Galera cluster", action)
	case v["wsrep_local_state_comment"] != "Synced":
		t.stop("the source is not synced with its Galera cluster: its state is "+
			printable(v["wsrep_local_state_comment"]), action)
	}
	return nil
}

// showGroup returns the state of the source in its group, whether it reaches a majority, and the age of the
// oldest transaction that it is applying.
const showGroup = "SELECT MAX(IF(member_id = @@server_uuid, member_state, NULL)), " +
	"2 * SUM(member_state = 'UNREACHABLE') < COUNT(*), " +
	"(SELECT TIMESTAMPDIFF(SECOND, MIN(applying_transaction_original_commit_timestamp), NOW()) " +
	"FROM performance_schema.replication_applier_status_by_worker " +
	"WHERE channel_name = 'group_replication_applier' AND applying_transaction_original_commit_timestamp > 0) " +
	"FROM performance_schema.replication_group_members"

func (t *upstreamTalk) askGroup(ctx context.Context) error {
	const action = "let it join again (START GROUP_REPLICATION), or follow a member that is online. If it has left " +
		"for good, run UNINSTALL PLUGIN group_replication on it"
	t.replicates = true
	res, err := t.c.Query(ctx, showGroup)
	switch {
	case wire.IsCode(err, wire.ErTableAccessDenied):
		t.mayNot("whether the source is still in its group", "SELECT ON performance_schema.*")
	case wire.IsCode(err, errUnknownColumn):
		t.unknown = "kingbus reads the state of a group only from MySQL 8.0 or later"
	case err != nil:
		return err
	case len(res.Rows) != 1 || len(res.Rows[0]) != 3:
		t.unknown = "the source does not report the state of its group"
	case string(res.Rows[0][0]) != "ONLINE":
		t.stop("the source is not an online member of its group", action)
	case string(res.Rows[0][1]) != "1":
		t.stop("the source does not reach a majority of its group", "fix the network, or follow a member that does")
	default:
		t.behind(string(res.Rows[0][2]), "its group")
	}
	return nil
}

const errUnknownColumn = 1054 // ER_BAD_FIELD_ERROR

func (t *upstreamTalk) askChannels(ctx context.Context) error {
	show, privilege, maria := "SHOW SLAVE STATUS", "REPLICATION CLIENT", version.IsMariaDB(t.version)
	switch v := version.Of(t.version); {
	case maria && v.AtLeast(10, 0, 0):
		show, privilege = "SHOW ALL SLAVES STATUS", "SLAVE MONITOR"
	case v.MySQLAtLeast(8, 0, 22):
		show = "SHOW REPLICA STATUS"
	}
	res, err := t.c.Query(ctx, show)
	if wire.IsCode(err, wire.ErSpecificAccessDenied) {
		t.mayNot("whether the source is a replica", privilege+" ON *.*")
		return nil
	}
	if err != nil {
		return err
	}
	words := strings.NewReplacer("master", "source", "slave", "replica", "connection_name", "channel_name")
	for _, row := range res.Rows {
		c := map[string]string{}
		for i, column := range res.Columns[:min(len(res.Columns), len(row))] {
			c[words.Replace(strings.ToLower(column.Name))] = string(row[i])
		}
		t.channel(c, show == "SHOW REPLICA STATUS", maria)
	}
	return nil
}

// channel judges a row of SHOW REPLICA STATUS. modern means that the server knows the word REPLICA.
func (t *upstreamTalk) channel(c map[string]string, modern, maria bool) {
	if c["source_server_id"] == strconv.FormatUint(uint64(t.own), 10) {
		return
	}
	t.replicates = true
	upstream := printable(c["source_host"] + ":" + c["source_port"])
	if c["replica_io_running"] == "Yes" && c["replica_sql_running"] == "Yes" {
		t.behind(c["seconds_behind_source"], upstream)
		return
	}
	replica, suffix := "SLAVE", ""
	if modern {
		replica = "REPLICA"
	}
	switch name := "'" + strings.ReplaceAll(printable(c["channel_name"]), "'", "''") + "'"; {
	case maria && name != "''":
		replica += " " + name
	case modern || name != "''": // without a name, MySQL would remove all channels
		suffix = " FOR CHANNEL " + name
	}
	state := "has stopped"
	if c["replica_io_running"] != "No" && c["replica_sql_running"] == "Yes" {
		state = "has no connection"
	}
	t.stop(fmt.Sprintf("the source is a replica of %s, and its replication %s", upstream, state), fmt.Sprintf(
		"repair its replication (START %[1]s%[2]s), or follow a server that is current. If it was promoted, "+
			"remove the channel: STOP %[1]s%[2]s; RESET %[1]s ALL%[2]s", replica, suffix))
}
