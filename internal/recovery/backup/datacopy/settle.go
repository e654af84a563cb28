package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/integrity"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// Settle finds the place of a started copy in the archive, and fills its gaps. The manifest then has that place, and
// the doubt. It reads no table in full.
func (c *Copy) Settle(ctx context.Context, s *scratch.Server) error {
	copied := time.Now()
	var set gtid.Set
	err := s.On(ctx, func(conn mysqlctl.Conn) (err error) {
		if err := integrity.RepairLogTables(ctx, conn); err != nil {
			return err
		}
		set, err = c.examine(ctx, conn)
		return err
	})
	if err == nil {
		err = c.doubtUnlogged(set)
	}
	if err != nil {
		return err
	}
	var fit restore.Fit
	err = c.AwaitArchive(ctx, func(a *archived.Archive) (err error) {
		if fit, err = a.Fit(ctx, set, c.History); err == nil {
			err = checkWhole(ctx, a, c.UUID)
		}
		if err == nil {
			err = c.CompareLast(ctx, a)
		}
		if err == nil && c.UUID != "" {
			_, err = c.JudgeCrash(ctx, a, instance.State{UUID: c.UUID}, a.Status())
		}
		return err
	})
	if err == nil && !fit.Exact {
		err = c.fillGaps(ctx, s, set, fit)
	}
	if err == nil && !fit.Executed.ContainsSet(c.logged) {
		fit, err = c.recommit(ctx, s, fit.Executed)
	}
	if err != nil {
		return err
	}
	m := &c.Manifest
	m.GTIDs, m.History, m.Position, m.Committed = fit.Executed, fit.History, fit.Position, cmp.Or(fit.Time, copied)
	m.Next, m.Doubt = fit.Next.UTC(), cmp.Or(m.Doubt, c.Settings.Doubt(fit.Next))
	return c.doubtMark(ctx, s)
}

// fillGaps brings a copy with a GTID set to the boundary of its fit.
func (c *Copy) fillGaps(ctx context.Context, s *scratch.Server, has gtid.Set, fit restore.Fit) error {
	goal, err := c.Archive.Restorer.Locate(ctx, restore.Moment{Target: stream.Target{Position: fit.Position}})
	if err != nil {
		return err
	}
	if c.short {
		if err := c.passStatements(ctx, s, goal, &has); err != nil {
			return err
		}
	}
	uuid := c.UUID
	if c.innoDB { // it has no rows without their GTIDs
		uuid = ""
	}
	statement, err := goal.FirstStatement(ctx, has)
	if err = cmp.Or(err, judgeGaps(uuid, fit.Executed.Subtract(has), statement)); err != nil {
		if c.snapshot && errors.As(err, new(Refusal)) {
			err = fmt.Errorf("the snapshot has later transactions than %s, and it is unknown whether it has their "+
				"changes. Use another snapshot", fit.Executed.Subtract(has).Brief(archived.ShownGTIDs))
		}
		return err
	}
	return c.replayTo(ctx, s, has, goal)
}

// recommit replays the end of a snapshot's binlog, which its recovery has rolled back. Clients may have seen these
// commits, because InnoDB syncs only their first phase.
func (c *Copy) recommit(ctx context.Context, s *scratch.Server, has gtid.Set) (fit restore.Fit, _ error) {
	c.logged.AddSet(has)
	var goal restore.Goal
	err := c.AwaitArchive(ctx, func(a *archived.Archive) (err error) {
		if fit, err = a.Fit(ctx, c.logged, c.History); err == nil {
			goal, err = a.Restorer.Locate(ctx, restore.Moment{Target: stream.Target{Position: fit.Position}})
		}
		return err
	})
	if err != nil {
		return fit, err
	}
	return fit, c.replayTo(ctx, s, has, goal)
}

// replayTo brings a copy with a GTID set to a goal.
func (c *Copy) replayTo(ctx context.Context, s *scratch.Server, has gtid.Set, goal restore.Goal) error {
	copied := backups.Manifest{Began: time.Now().UTC(), GTIDs: has, TimeZone: c.Manifest.TimeZone}
	if err := archived.CheckZone(ctx, copied, goal, c.Progress); err != nil {
		return err
	}
	if err := archived.CheckServerZone(ctx, s, copied, goal, c.Progress); err != nil {
		return err
	}
	doubts, err := c.Archive.Replay(ctx, s, goal, c.Progress)
	for _, text := range doubts.Texts() {
		c.Warn(text)
		c.Manifest.Doubt = cmp.Or(c.Manifest.Doubt, text)
	}
	return err
}

// examine judges the started copy, and returns its transactions. The donor may have changed since its check.
func (c *Copy) examine(ctx context.Context, conn mysqlctl.Conn) (set gtid.Set, _ error) {
	st, err := instance.Need(ctx, conn, instance.Settings|instance.GTIDs|instance.Privileges|instance.Tables|
		instance.Files)
	if err != nil {
		return set, err
	}
	c.Manifest.Server.Version, c.Manifest.Options = st.Version, c.Server.Options
	if err := judgeCopy(st, c.FromDir != ""); err != nil {
		return set, err
	}
	if err := c.judgeEngines(st); err != nil {
		return set, err
	}
	if len(st.Storage.Encrypted) > 0 && scratch.Keyring(c.Server.DataDir) == "" {
		return set, fmt.Errorf("it has encrypted data (%s), and no keys: "+
			"see docs/security.md#backups-of-encrypted-tablespaces",
			input.Some(st.Storage.Encrypted, 5))
	}
	if err := judgeUndo(ctx, conn, st.Variables["datadir"]); err != nil {
		return set, err
	}
	set = st.Executed
	if conn.MariaDB() {
		set = PositionSet(gtid.Progress{Logged: c.FoundGTIDs, Applied: st.Applied})
		// A copy of a source does not know its position.
		_, err = conn.Exec(ctx, "SET GLOBAL gtid_slave_pos = "+instance.Literal(set.Position().String()))
	} else if lost := c.Before.Subtract(set); !lost.IsEmpty() {
		return set, fmt.Errorf("the copy lacks transactions that %s had before: %.200s. If that server was reset "+
			"or rewound meanwhile, run the command again", c.Manifest.Server.Name, lost.Line())
	}
	if err == nil && set.IsEmpty() {
		err = ErrNoTransactions
	}
	return set, err
}

// ErrNoTransactions refuses a server, or its copy, without any GTID.
var ErrNoTransactions = errors.New("it has no GTIDs, so no replay could begin there. Run `kingbus server prepare`, " +
	"and commit a transaction at the source")

// PositionSet returns the position of a MariaDB as a set.
func PositionSet(p gtid.Progress) gtid.Set { return gtid.FromBinlogState(p.Position().All()) }

// doubtMark gives a doubt to the copy of a restored server whose mark the table lacks, as that of an unmanaged server.
// The source is left out: an operator has accepted its restore, and no command could end that doubt.
func (c *Copy) doubtMark(ctx context.Context, s *scratch.Server) error {
	var mark doubtmark.Mark
	err := s.On(ctx, func(conn mysqlctl.Conn) (err error) {
		mark, err = doubtmark.Read(ctx, conn)
		return err
	})
	if err != nil || len(mark.Doubts) == 0 {
		return err
	}
	m := &c.Manifest
	return c.AwaitArchive(ctx, func(a *archived.Archive) error {
		state, _ := a.State(ctx) // without it, the mark counts
		from := time.Now()
		if m.Method == backups.Handed {
			from = m.Committed
		}
		found := distrust.Read(state.Settings).Unrecorded(m.Server.UUID, mark, from)
		if len(found) > 0 && m.Server.UUID != mysqlctl.UUIDOf(a.Status().Source) && (m.Doubt == "" || m.Recorded) {
			m.Doubt, m.Recorded = roster.Clip(found[0].Why()+", for "+found[0].Names()), false
		}
		return nil
	})
}
