package prepare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// This file moves a replica to kingbus. If that is not possible, the replica works as before.

const replicaParts = instance.Role | instance.GTIDs | instance.Channels

// read reads parts of a server's state again.
func (p *Plan) read(ctx context.Context, s *server, parts instance.Part) (st instance.State, err error) {
	err = p.on(ctx, s, func(c mysqlctl.Conn) error {
		st, err = instance.Need(ctx, c, parts)
		return err
	})
	return st, err
}

// markOf returns the end of a server's binlog. For a MariaDB, it has no position, which can wait for a commit.
func (p *Plan) markOf(ctx context.Context, s *server) (at health.Mark, err error) {
	err = p.on(ctx, s, func(c mysqlctl.Conn) error {
		st, err := instance.Need(ctx, c, instance.GTIDs)
		at = health.Mark{UUID: s.State.UUID, Executed: st.Executed}
		if err == nil && !c.MariaDB() {
			at.End, err = instance.BinlogEnd(ctx, c, s.Version)
		}
		return err
	})
	return at, err
}

// origin returns the server from which a replica has its data.
func (p *Plan) origin(s *server) *server {
	if other := p.upstream(s); other != nil {
		return other
	}
	return p.source()
}

// lookAtReplica compares a server that has data with the source.
func (p *Plan) lookAtReplica(ctx context.Context, s *server) (err error) {
	if s == p.source() || s.empty || !p.controls(s) || s.MariaDB() != p.source().MariaDB() {
		return nil
	}
	if s.mark, err = p.markOf(ctx, p.origin(s)); err != nil {
		return err
	}
	st, err := p.read(ctx, s, replicaParts)
	if err != nil {
		return err
	}
	s.Executed, s.Applied, s.Channel = st.Executed, st.Applied, st.Channel
	if s.Channel == nil && !s.ReadOnly { // it has applications of its own
		return nil
	}
	s.standing, err = p.standingOf(ctx, s, st)
	return err
}

// standingOf returns the errant transactions of a server. It reads the source after st.
func (p *Plan) standingOf(ctx context.Context, s *server, st instance.State) (is health.Standing, err error) {
	src, err := p.read(ctx, p.source(), instance.GTIDs)
	if err != nil {
		return is, err
	}
	src.Executed.AddSet(p.view.Executed)
	is.Surplus = st.Errant(src.Executed)
	// A replica can be ahead of its source's gtid_executed, because the source sends before it commits.
	for _, sid := range is.Surplus.SIDs() {
		if st.Channel != nil && sid.UUID.String() == p.source().State.UUID {
			is.Surplus = is.Surplus.Subtract(is.Surplus.FilterUUID(sid.UUID))
		}
	}
	if is.Surplus.IsEmpty() {
		return is, nil
	}
	err = p.on(ctx, s, func(c mysqlctl.Conn) error {
		_, is.Harm = c.Harmless(ctx, is.Surplus)
		return nil
	})
	return is, err
}

// whyStays returns why the data of a server do not allow a move now, or "".
func (p *Plan) whyStays(s *server) string {
	switch lacks := p.lacksOf(s); {
	case s.standing.Harm != nil:
		return "it has errant transactions"
	case lacks.Contains(health.GTIDHoles):
		return "its GTIDs do not describe its data"
	case lacks.Contains(health.UnprovenGTIDs) && !s.Replicating:
		return "its GTIDs may not describe its data"
	case p.behind(s, p.doubtful):
		return "it has its data from a replica whose GTIDs may not describe them"
	case p.inherits(s):
		return "it would lose the delay or the filter of another replica"
	case s.peculiarity() != "" && s.Channel.Foreign() && !s.Replicating: // perhaps just before a mistake
		return "it is stopped, and a move would start it"
	case s.Channel.Delay() > 0 && !s.Lacks(p.unsendable()).IsEmpty():
		return "it has not reached the beginning of kingbus's binlog. Run this command again after its delay of " +
			s.Channel.Delay().String()
	}
	return ""
}

// behind reports whether a replica between the source and s has a property.
func (p *Plan) behind(s *server, has func(*server) bool) bool {
	for range p.servers { // they may form a ring
		if s = p.origin(s); s == p.source() {
			break
		}
		if has(s) {
			return true
		}
	}
	return false
}

func (p *Plan) doubtful(s *server) bool { return health.OfPosition(s.State, s.mark) != nil }

// inherits reports whether a replica has the delay or the filter of another one. Its own state does not show
// that, so it would pass as a candidate.
func (p *Plan) inherits(s *server) bool {
	return p.behind(s, func(other *server) bool { return other.peculiarity() != "" })
}

// unsendable returns transactions that kingbus will not be able to send.
func (p *Plan) unsendable() gtid.Set {
	if p.start != "" {
		return p.source().Executed
	}
	return p.view.Purged
}

// peculiarity returns the delay and the filters of a replica, or "". Such a replica never becomes the source.
func (s *server) peculiarity() string {
	var has []string
	if delay := s.Channel.Delay(); delay > 0 {
		has = append(has, "its delay of "+delay.String())
	}
	if filters := s.Channel.Filters(); len(filters) > 0 {
		has = append(has, "its replication filter ("+strings.Join(filters, ", ")+")")
	}
	return strings.Join(has, " and ")
}

// hasCandidate reports whether a replica has no delay, no filter, and not the priority never.
func (p *Plan) hasCandidate() bool {
	return slices.ContainsFunc(p.replicas(), func(s *server) bool {
		return p.controls(s) && s.peculiarity() == "" && s.Priority != mysqlctl.Never
	})
}

const toolkitWarning = "pt-table-checksum and pt-online-schema-change will find the replicas only with " +
	"--recursion-method dsn: see docs/compare.md#percona-toolkit"

// warnOfReplica names what is special about a replica.
func (p *Plan) warnOfReplica(s *server) {
	if has := s.peculiarity(); has != "" {
		p.warn("%s keeps %s. kingbus never promotes or copies it", s.Name, has)
	}
	if delay := s.Channel.Delay(); delay > 0 && p.changesGTIDs() && p.source().Needs(instance.GTIDOn) {
		p.warn("before gtid_mode can be ON, this command waits for the delay of %s, %s. Keep it running, or lower "+
			"SOURCE_DELAY for that time", s.Name, delay)
	}
	if p.upstream(s) != nil && p.attaches(s) && !slices.Contains(p.Warnings, toolkitWarning) {
		p.warn(toolkitWarning)
	}
	switch from := p.upstream(s); {
	case from == nil || p.followsOnly(s):
	case p.whyStays(s) != "":
		p.warn("%s goes on replicating from %s, because %s", s.Name, from.Name, p.whyStays(s))
	case !p.attaches(s):
		p.owe("%s goes on replicating from %s. `%s` moves it to kingbus", s.Name, from.Name,
			command("server", "rejoin", s.Name))
	case s.Channel["Source_SSL_CA_File"]+s.Channel["Source_SSL_CA_Path"] != "":
		p.warn("%s verifies the certificate of %s. If its TLS options do not fit the nodes, they are removed: it "+
			"then encrypts without verifying", s.Name, from.Name)
	}
}

// planRejoin makes a managed server a replica of kingbus.
func (p *Plan) planRejoin(s *server) {
	var stop []string
	if p.upstream(s) != nil { // kingbus refuses a server that is ahead of it
		stop = []string{"STOP REPLICA"}
	}
	p.addAt(s, "make it a read-only replica of kingbus", stop, func(ctx context.Context, op Operator) error {
		if err := p.awaitMovable(ctx, op, s); err != nil {
			return err
		}
		if stop == nil {
			return p.rejoin(ctx, op, s, patience)
		}
		return p.paused(ctx, op, s, stop[0], func() error {
			if err := p.alignMaria(ctx, s); err != nil {
				return err
			}
			return p.rejoin(ctx, op, s, shortPatience)
		})
	})
	p.Steps[len(p.Steps)-1].Commands = []string{command("server", "rejoin", s.Name)}
}

// awaitMovable waits until a server can continue at kingbus. The plan may be days old.
func (p *Plan) awaitMovable(ctx context.Context, op Operator, s *server) error {
	at, err := p.markOf(ctx, p.origin(s))
	if err != nil {
		return err
	}
	return await(ctx, op, func(ctx context.Context) error {
		st, err := p.read(ctx, s, replicaParts)
		if err != nil {
			return err
		}
		switch found := health.OfPosition(st, at); {
		case s.MariaDB() && p.upstream(s) != nil && st.Replicating: // see alignMaria
		case found.Contains(health.UnprovenGTIDs) && st.Replicating && st.Channel["Replica_IO_Running"] == "Yes":
			return busyError(s.Name + " replicates by position, and has to catch up first")
		case found != nil:
			return Final(fmt.Errorf("%s: %w", s.Name, found.Refusal()))
		}
		is, err := p.standingOf(ctx, s, st)
		if is.Harm != nil {
			err = Final(fmt.Errorf("%s has errant transactions now, and stays as it is: %s", s.Name, is.Surplus.Line()))
		}
		if err != nil {
			return err
		}
		return p.canContinue(ctx, s)
	})
}

// alignMaria sets the gtid_slave_pos of a stopped MariaDB to the position of its applier, if it may differ. It
// also drops the relay log, so that the node sees no backlog. The server can still continue by position.
func (p *Plan) alignMaria(ctx context.Context, s *server) error {
	st, err := p.read(ctx, s, replicaParts)
	if err != nil || !s.MariaDB() || health.OfPosition(st, s.mark) == nil {
		return err
	}
	file, offset := instance.Literal(st.Channel["Relay_Source_Log_File"]), st.Channel["Exec_Source_Log_Pos"]
	var row map[string]string
	err = p.on(ctx, p.origin(s), func(c mysqlctl.Conn) (err error) {
		row, err = instance.Row(
			ctx,
			c,
			"SELECT BINLOG_GTID_POS("+file+", "+instance.Literal(
				offset,
			)+") AS gtids FROM DUAL HAVING gtids IS NOT NULL",
		)
		if err == nil && row == nil {
			err = fmt.Errorf("its binlog no longer has the position of %s: let that server catch up", s.Name)
		}
		return err
	})
	if err != nil {
		return err
	}
	return p.exec(ctx, s, "SET GLOBAL gtid_slave_pos = "+instance.Literal(row["gtids"]),
		"CHANGE MASTER TO MASTER_LOG_FILE = "+file+", MASTER_LOG_POS = "+offset)
}

// rejoin lets the cluster change the channel. An interrupt does not end a request, which could leave half of
// that change.
func (p *Plan) rejoin(ctx context.Context, op Operator, s *server, limit time.Duration) error {
	if err := p.catchUp(ctx, op); err != nil {
		return err
	}
	return awaitFor(ctx, op, limit, func(ctx context.Context) error {
		return p.opts.Cluster.Rejoin(context.WithoutCancel(ctx), s.Name)
	})
}

// paused runs a statement that stops replication, and calls f, which starts it again. After an error or an
// interrupt, it starts the threads that ran before.
func (p *Plan) paused(ctx context.Context, op Operator, s *server, stop string, f func() error) error {
	before, err := p.read(ctx, s, instance.Channels)
	if err != nil {
		return err
	}
	start := before.Channel.Threads().Restart()
	if start != "" {
		defer context.AfterFunc(ctx, func() {
			op.Note("waiting until " + s.Name + " replicates again. After a second interrupt, run " + start + " there")
		})()
	}
	// The server would complete the statement without its client, perhaps after the next one.
	if err = p.exec(context.WithoutCancel(ctx), s, stop); err == nil {
		err = f()
	}
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == nil || start == "" {
		return err
	}
	if failed := p.undo(ctx, s, start); failed != nil {
		return errors.Join(err, failed)
	}
	if errors.Is(err, errNoResponse) {
		return fmt.Errorf("%w. If the replication of %s is stopped afterwards, run %s there", err, s.Name, start)
	}
	return fmt.Errorf("%w. The replication of %s was started again", err, s.Name)
}

// planFix runs the statements of a finding.
func (p *Plan) planFix(s *server, f health.Finding) {
	const stop, start = "STOP REPLICA SQL_THREAD FOR CHANNEL ''", "START REPLICA SQL_THREAD FOR CHANNEL ''"
	if t := s.Channel.Threads(); f.ID != "binlog_format" || s.MariaDB() || t == nil || !t.Applying {
		p.addSQL(s, "fix: "+f.Text, f.SQL...)
		return
	}
	statements := append(append([]string{stop}, f.SQL...), start) // MySQL refuses it while the applier runs
	p.addAt(s, "fix: "+f.Text, statements, func(ctx context.Context, op Operator) error {
		return p.paused(ctx, op, s, stop, func() error { return p.exec(ctx, s, statements[1:]...) })
	})
}
