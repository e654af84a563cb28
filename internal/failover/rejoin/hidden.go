package rejoin

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// The crash recovery of a MariaDB can drop errant transactions from its GTID state. Only its binlog then shows them.

// findHidden returns the proof that a server has such transactions, or zero. A stored proof holds until the server has
// a new binlog without them, as after a restore or a dump. asked means that an operator waits, and no switch does.
func findHidden(
	ctx context.Context, f *fleet.Fleet, c mysqlctl.Conn, s mysqlctl.Server, st instance.State, asked bool,
) (roster.Hidden, error) {
	proof := f.Now().Hidden(s.UUID)
	former, _ := f.Now().Former(s.Name)
	from := former.End()
	if proof.GTID != "" {
		from = binlog.Position{File: proof.File, Pos: proof.Pos}
	}
	if !c.MariaDB() || from.Pos == 0 && !asked || !st.ReadOnly { // a writable server could wait for a commit
		return proof, nil
	}
	stored := f.Stream.Status().WithImported()
	if from.Pos == 0 {
		return findWithoutPosition(ctx, c, s, st, stored)
	}
	switch hidden, err := c.Hidden(ctx, from, stored); {
	case err != nil:
		return proof, fmt.Errorf("look for errant transactions in its binlog after %s: %w. If this repeats, copy "+
			"that file and the later ones, and rebuild the server", from, err)
	case hidden.Valid():
		return roster.Hidden{UUID: s.UUID, GTID: hidden.String(), File: from.File, Pos: from.Pos}, nil
	case proof.GTID == "":
		return proof, nil
	}
	if purged, err := c.HasPurged(ctx, proof.File); err != nil || purged {
		return proof, err
	}
	return roster.Hidden{}, nil
}

// findWithoutPosition is findHidden for a former source that no failover of kingbus has replaced.
func findWithoutPosition(
	ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, st instance.State, stored gtid.Set,
) (roster.Hidden, error) {
	var own gtid.Set
	for _, sid := range stored.SIDs() {
		if st.Owns(sid) {
			own.AddSet(stored.FilterUUID(sid.UUID))
		}
	}
	if own.IsEmpty() || st.Replicating {
		return roster.Hidden{}, nil
	}
	hidden, from, err := c.HiddenAfter(ctx, own, stored)
	if err != nil {
		return roster.Hidden{}, fmt.Errorf("look for errant transactions in its binlog: %w. If this repeats, copy "+
			"its binlog files, and rebuild the server", err)
	}
	if !hidden.Valid() {
		return roster.Hidden{}, nil
	}
	return roster.Hidden{UUID: s.UUID, GTID: hidden.String(), File: from.File, Pos: from.Pos}, nil
}

// checkHidden refuses a server with such transactions. It stores nothing, so a dry run can call it.
func (j *Rejoiner) checkHidden(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server, st instance.State) error {
	proof, err := findHidden(ctx, j.fleet, c, s, st, true)
	return errors.Join(refuseHidden(s.Name, proof), err)
}

// RecordHidden refuses a server with hidden errant transactions, and stores or removes the proof. st is the state of
// the server after a fence.
func RecordHidden(ctx context.Context, f *fleet.Fleet, c mysqlctl.Conn, s mysqlctl.Server, st instance.State) error {
	return recordHidden(ctx, f, c, s, st, false)
}

func recordHidden(
	ctx context.Context, f *fleet.Fleet, c mysqlctl.Conn, s mysqlctl.Server, st instance.State, asked bool,
) error {
	seen := f.Now()
	proof, err := findHidden(ctx, f, c, s, st, asked)
	if proof != seen.Hidden(s.UUID) && err == nil {
		err = f.Store.PutHidden(ctx, seen, s.UUID, proof)
	}
	return errors.Join(refuseHidden(s.Name, proof), err)
}

func refuseHidden(name string, proof roster.Hidden) error {
	if proof.GTID == "" {
		return nil
	}
	return roster.CopyAdvice(name, true, errors.New(proof.Reason().Text()))
}
