package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// Refusal is an error with a reason in fixed words, which name no table. So the record of a failed backup may have it.
type Refusal struct {
	Reason string
	error
}

// Refuse returns a Refusal with the text of err.
func Refuse(reason string, err error) error { return Refusal{reason, err} }

func (r Refusal) Unwrap() error { return r.error }

// judgeCopy returns the obstacles in the data of a started copy. Its settings are not those of the donor.
func judgeCopy(st instance.State, ofUser bool) error {
	st.Known &= instance.Tables | instance.Files
	return health.OfDonor(health.Case{State: st}, health.Backup{Handed: ofUser}).Refusal()
}

// judgeEngines refuses a copy whose tables of other engines than InnoDB do not match its GTIDs.
func (c *Copy) judgeEngines(st instance.State) error {
	if len(st.Uncloned) > 0 && c.unlogged {
		return fmt.Errorf("the directory is of a running server, and only its binlog has the GTIDs of these tables, "+
			"which are not InnoDB tables: %s. Make a new copy with the binlog files and their index in it",
			input.Some(st.Uncloned, 5))
	}
	if len(st.Uncloned) > 0 && c.innoDB {
		return c.doubt("the snapshot lacks the files of these tables, which do not use InnoDB: " +
			input.Some(st.Uncloned, 5))
	}
	return nil
}

// judgeUndo refuses a started copy of a MySQL that lacks an added undo tablespace, or names that of its original.
// A restored server would use that file. The server shows no type for a file that it cannot open.
func judgeUndo(ctx context.Context, conn mysqlctl.Conn, dir string) error {
	if conn.MariaDB() {
		return nil
	}
	files, err := instance.Rows(ctx, conn, "SELECT file_name AS name, file_type AS type FROM information_schema.files "+
		"WHERE file_name LIKE '%.ibu'")
	for _, f := range files {
		if f["type"] == "" || !filepath.IsLocal(f["name"]) && !strings.HasPrefix(f["name"], dir) {
			return fmt.Errorf("it lacks the undo tablespace %s. %s", f["name"], copyAll)
		}
	}
	return err
}

// judgeGaps refuses a copy that may have executed transactions whose GTIDs it lacks, as after a crash without a synced
// binlog. A parallel applier also leaves gaps, but only in the GTIDs of other servers. A row change that is applied
// twice usually fails, whereas a statement like DROP TABLE IF EXISTS silently destroys later work. statement is the
// first transaction in the gaps that has one, or zero.
func judgeGaps(uuid string, gaps gtid.Set, statement gtid.GTID) error {
	const rebuild = "copy another server, and replace the data of this one with `kingbus server rejoin NAME " +
		"--rebuild --force-copy`. If it is the source, switch over first"
	switch {
	case history.Wrote(uuid, gaps):
		return Refusal{"it has lost GTIDs of its own transactions", fmt.Errorf("the server has lost the GTIDs of "+
			"transactions that it has committed itself, as in a crash: %s. It may have their changes, so a replay "+
			"could apply them twice. To go on, %s", gaps.Brief(archived.ShownGTIDs), rebuild)}
	case !statement.IsZero():
		return Refusal{"its GTIDs have a gap that holds a statement", fmt.Errorf("the copy lacks the GTID %s, but has "+
			"later ones. That transaction has a statement, which could destroy data if the server has already run it. "+
			"If the server was still applying it, run the command again. If the gap stays, %s", statement, rebuild)}
	}
	return nil
}

// checkWhole returns an error for the copy of a partial replica. It can have become one during the copy.
func checkWhole(ctx context.Context, a *archived.Archive, uuid string) error {
	if uuid == "" {
		return nil
	}
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	if mark := roster.Read(meta.Settings{Values: state.Settings}).Partial(uuid); mark.ID != "" {
		return fmt.Errorf("%s: %s. Copy another server", uuid, mark.Reason().Finding(uuid).Text)
	}
	return nil
}

// JudgeCrash refuses a server that has crashed with relaxed syncs. A snapshot only gets a doubt. It returns the
// cluster's record of that server.
func (c *Copy) JudgeCrash(
	ctx context.Context, a *archived.Archive, st instance.State, now stream.Status,
) (roster.Relaxed, error) {
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return roster.Relaxed{}, err
	}
	x := roster.Read(meta.Settings{Values: state.Settings}).Relaxed(st.UUID)
	crashed := health.Distrust{Relaxed: x.Crash}.Gate(health.BlocksBackup, "NAME", st.MariaDB())
	switch {
	case len(crashed) == 0:
		return x, nil
	case c.snapshot: // the record has no time, and the snapshot may be older
		c.Manifest.Doubt = cmp.Or(c.Manifest.Doubt, "it has crashed with relaxed syncs, perhaps before the snapshot")
		return x, nil
	case strings.EqualFold(x.UUID, mysqlctl.UUIDOf(now.Source)):
		crashed[0].Next += ". Before that, make a sound server the source"
	}
	return x, fmt.Errorf("%w. Meanwhile, copy another server", crashed.Refusal())
}
