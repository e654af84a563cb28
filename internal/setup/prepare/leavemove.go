package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// This file moves the replicas of kingbus to the source.

// ofKingbus reports whether a channel gets the binlog from the nodes.
func (l *leavePlan) ofKingbus(c instance.Channel) bool {
	if c == nil || l.direct(c) { // a stopped channel still shows the id of its former source
		return false
	}
	return !c.Foreign() || c["Source_UUID"] == l.view.UUID || c["Source_Server_Id"] == fmt.Sprint(l.view.ServerID)
}

// direct reports whether a channel has the address of the source.
func (l *leavePlan) direct(c instance.Channel) bool {
	return c["Source_Host"] == l.source().Host && c["Source_Port"] == fmt.Sprint(l.source().Port)
}

// lookAtChannel adds a replica of kingbus to l.moves, or returns why it cannot move.
func (l *leavePlan) lookAtChannel(ctx context.Context, s *server) error {
	const byHand = "point it at the source yourself: see docs/replicas.md"
	switch {
	case slices.ContainsFunc(s.Others, l.ofKingbus):
		return errors.New("it replicates from kingbus on a named channel, so " + byHand)
	case s.Channel == nil && !l.followsOnly(s):
		return fmt.Errorf("it is no replica: run `%s` first", command("server", "rejoin", s.Name))
	case s.Channel != nil && !s.Replicating:
		l.owe("a replication thread of %s is stopped, and stays so. %s starts it", s.Name, s.StartChannel(""))
	}
	switch {
	case !l.ofKingbus(s.Channel):
		return nil
	case slices.Contains(l.Partial, s.Channel["Source_User"]):
		return errors.New("it replicates with table grants, and the source would send it all tables. " +
			"If it may see them, give it replication filters, and " + byHand)
	case l.followsOnly(s):
		return errors.New("kingbus cannot change its replication, so " + byHand)
	case s.Channel["Auto_Position"] == "0" || s.Channel["Using_Gtid"] == "No":
		return errors.New("it replicates by position, so " + byHand)
	}
	l.moves[s] = mysqlctl.Direct{Source: l.source().as(l.Replication), TLS: l.source().tls}
	return l.sourceHasRest(ctx, s.State)
}

// sourceHasRest returns an error unless the source can send all that a replica has not applied. A move discards
// the relay log.
func (l *leavePlan) sourceHasRest(ctx context.Context, st instance.State) error {
	return l.on(ctx, l.source(), func(c mysqlctl.Conn) error {
		purged, err := purgedAt(ctx, c)
		if err == nil && !st.Lacks(purged).IsEmpty() {
			err = errors.New("the source no longer has all transactions that this replica lacks. Let it catch up first")
		}
		return err
	})
}

// purgedAt returns the transactions before the oldest binlog file of a server.
func purgedAt(ctx context.Context, c mysqlctl.Conn) (gtid.Set, error) {
	if !c.MariaDB() {
		return c.Purged(ctx)
	}
	row, err := instance.Row(ctx, c, "SHOW BINARY LOGS")
	if err == nil {
		row, err = instance.Row(ctx, c, "SELECT BINLOG_GTID_POS("+instance.Literal(row["Log_name"])+", 4) AS purged")
	}
	if err != nil {
		return gtid.Set{}, err
	}
	return gtid.ParseAnySet(row["purged"])
}

// maxChannelPassword is the longest SOURCE_PASSWORD of MySQL, in bytes.
const maxChannelPassword = 32

// planReplicationAccount creates the account of the replicas. An existing one may be limited to their hosts, so
// only they can test it.
func (l *leavePlan) planReplicationAccount(ctx context.Context) error {
	if len(l.moves) == 0 {
		return nil
	}
	src, a := l.source(), account{Login: l.Replication, global: "REPLICATION SLAVE"}
	anywhere := instance.QuoteAccount(a.User + "@%")
	names, err := l.namesOf(ctx, a.User)
	switch unmet := unmetRules(src.Variables, a.Password); {
	case err != nil:
		return err
	case !(instance.Channel{"Source_User": a.User}).Foreign():
		return errors.New("--replication-user needs a name that does not begin with kingbus-")
	case !src.MariaDB() && len(a.Password) > maxChannelPassword:
		return fmt.Errorf("a replica takes a password of at most %d bytes: write a shorter one into %s",
			maxChannelPassword, l.PasswordFile)
	case names != nil && l.Save != nil:
		return fmt.Errorf("%s has the account %s already: give its password with --replication-password-file, or "+
			"another --replication-user", src.Name, a.User)
	case slices.Equal(names, []string{anywhere}):
		a.where = l.PasswordFile
		if _, a, err = l.missingOf(ctx, src, a); err != nil || a.global == "" {
			return err
		}
	case names != nil:
		return nil
	case len(unmet) > 0:
		return fmt.Errorf("the password policy of %s would refuse the password of %s (%s): write one that fits into %s",
			src.Name, a.User, strings.Join(unmet, ", "), l.PasswordFile)
	}
	if len(src.Grants.Ungrantable(a.global)) > 0 {
		return fmt.Errorf("the administrator may not grant %s: name an account with --replication-user", a.global)
	}
	if src.Has("default_password_lifetime") {
		a.expiry = neverExpires
	}
	statements, err := a.statements(src, anywhere, src.tls)
	if err != nil {
		return err
	}
	if src.unlogged {
		l.warn("%s refuses password hashes, so %s stays out of its binlog. Before a replica replaces it, create that "+
			"account there", src.Name, a.User)
	}
	if l.Save != nil {
		l.add(Step{
			What: "write a new password for " + a.User + " into " + l.PasswordFile,
			run:  func(context.Context, Operator) error { return l.Save() },
		})
	}
	l.addSQL(src, "create the account of the replicas", l.atSource(statements...)...)
	return nil
}

// planTrials lets replicas connect to the source on a second channel. acknowledging selects the semi-sync
// replicas, which would acknowledge commits in the place of kingbus.
func (l *leavePlan) planTrials(acknowledging bool) {
	for _, s := range l.replicas() {
		acknowledges := s.On("rpl_semi_sync_replica_enabled") || s.On("rpl_semi_sync_slave_enabled")
		if _, moves := l.moves[s]; !moves || acknowledges != acknowledging {
			continue
		}
		l.addAt(s, "test whether it gets the binlog from "+l.Source, nil, func(ctx context.Context, op Operator) error {
			return awaitFor(ctx, op, shortPatience, func(ctx context.Context) error {
				return l.on(ctx, s, func(c mysqlctl.Conn) error {
					st, err := instance.Need(ctx, c, replicaParts)
					if err == nil {
						l.moves[s], err = c.TryDirect(ctx, st, l.moves[s])
					}
					return err
				})
			})
		})
	}
}

func (l *leavePlan) planMove(s *server) {
	shown, moves := l.moves[s]
	if moves {
		shown.Source.Password = "<password>"
		change, start := shown.Statements(s.State)
		l.addAt(s, "replicate from "+l.Source, append(change, start...), func(ctx context.Context, op Operator) error {
			return l.move(ctx, op, s)
		})
	}
	if !moves && (!s.managed || !l.direct(s.Channel)) {
		return
	}
	l.addWait("check the replication of "+s.Name, func(ctx context.Context) error {
		st, err := l.read(ctx, s, replicaParts)
		switch state, cause := st.Channel["Replica_IO_Running"], st.Channel["Last_IO_Error"]; {
		case err != nil:
			return err
		case !l.direct(st.Channel):
			return Final(fmt.Errorf("the channel of %s was changed meanwhile", s.Name))
		case state == "Yes" && st.Channel["Source_Log_File"] != "", state == "No" && cause == "":
			return nil
		case state == "No" && !s.Channel.Threads().Receiving: // the plan has warned
			return nil
		default:
			return fmt.Errorf("%s gets no binlog from %s: %s", s.Name, l.Source, cmp.Or(cause, state))
		}
	})
}

// move changes the channel. After an error, it starts the threads that ran before.
func (l *leavePlan) move(ctx context.Context, op Operator, s *server) error {
	if err := l.sameSource(ctx, op); err != nil {
		return err
	}
	if l.moves[s].Unverified(s.State) {
		op.Note("warning: " + s.Name + " will not verify the certificate of " + l.Source + ": set its TLS options")
	}
	var change, start []string
	attempt := func(ctx context.Context, c mysqlctl.Conn) error {
		if err := lock(ctx, c); err != nil { // a killed run may have stopped the threads only for a moment
			return err
		}
		if change == nil {
			st, err := instance.Need(ctx, c, replicaParts)
			if err != nil || st.Channel == nil {
				return cmp.Or(err, Final(errors.New("it is no longer a replica")))
			}
			if err := l.sourceHasRest(ctx, st); err != nil {
				return err
			}
			change, start = l.moves[s].Statements(st)
		}
		err := c.ExecAll(ctx, slices.Concat(change, start)...) // all of them run, also if the command dies
		if wire.IsCode(err, wire.ErParse) {
			return errNotUnderstood
		}
		return err
	}
	err := awaitFor(ctx, op, shortPatience, func(ctx context.Context) error {
		ctx = context.WithoutCancel(ctx)
		return l.on(ctx, s, func(c mysqlctl.Conn) error { return attempt(ctx, c) })
	})
	if err != nil && start != nil {
		err = errors.Join(err, l.undo(ctx, s, start[0]))
	}
	return err
}
