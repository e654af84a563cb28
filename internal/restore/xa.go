package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/stream"
)

// An XA transaction is two transactions in the binlog: XA PREPARE has its changes, and XA COMMIT or
// XA ROLLBACK follows later. Both ends of a replay can lie between the two.

// A plan must not read the whole binlog, so the search for open XA transactions has limits. If it
// misses one, the replay stops at its XA COMMIT, or the server lists it at the end.
const (
	xaWindow = 4 << 20 // bytes before a place
	xaBytes  = 4 * xaWindow
	xaTime   = 3 * time.Second
)

// openXA is an XA transaction that is prepared.
type openXA struct {
	xid  string          // as in statements
	gtid gtid.GTID       // of its XA PREPARE
	at   binlog.Position // where that begins
}

func (x openXA) String() string { return fmt.Sprintf("the XA transaction %s (%s)", x.xid, x.gtid) }

// checkBeginning finds the XA transactions that were open during the backup. A physical backup has
// them in the prepared state. A dump has only their GTIDs.
func (r *Restorer) checkBeginning(
	ctx context.Context, c mysqlctl.Conn, st looked, origin mysqlctl.Origin, k *checked,
) error {
	if st.Executed.IsEmpty() {
		return nil
	}
	open, err := r.openIn(ctx, st.Executed)
	if err != nil {
		k.warnings = append(
			k.warnings,
			"it is unknown whether XA transactions were open during the backup: "+err.Error(),
		)
	}
	for _, x := range open {
		has, err := c.HasXA(ctx, x.xid)
		switch {
		case err != nil:
			return err
		case has:
			k.warnings = append(k.warnings, fmt.Sprintf("%s was open during the backup. The server has it", x))
		case st.maria:
			return refuse("use another backup, or apply that transaction on the server with mariadb-binlog "+
				"--disable-log-bin. It begins at "+x.at.String(),
				"%s was open during the backup, and the server lacks its changes", x)
		case !st.Executed.Equal(origin.Purged):
			return refuse(
				"restore the backup again",
				"%s is open where the replay would begin, but not on the server",
				x,
			)
		default:
			k.again.Add(x.gtid)
			k.warnings = append(k.warnings, fmt.Sprintf("%s was open during the backup, which lacks its changes. "+
				"The replay will begin with it", x))
		}
	}
	return nil
}

// openIn returns the XA transactions that a set of GTIDs prepares, and does not end.
func (r *Restorer) openIn(ctx context.Context, set gtid.Set) ([]openXA, error) {
	ctx, cancel := context.WithTimeout(ctx, xaTime)
	defer cancel()
	place, err := r.Binlog.Find(ctx, stream.Target{Executed: set})
	if err != nil {
		return nil, err
	}
	return r.openAt(ctx, place.Position, set.Subtract(place.Executed).Subtract(r.Binlog.Status().Imports.GTIDs()))
}

// endWarnings names the XA transactions that are open at the end of a replay.
func (r *Restorer) endWarnings(ctx context.Context, end binlog.Position) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, xaTime)
	defer cancel()
	open, err := r.openAt(ctx, end, gtid.Set{})
	if err != nil {
		return []string{"it is unknown whether XA transactions are open at this moment: " + err.Error()}
	}
	for _, x := range open {
		warnings = append(warnings, fmt.Sprintf("%s is open at this moment. %s", x, endXA(x.xid)))
	}
	return warnings
}

// endXA says how the operator ends an XA transaction. Only its transaction manager knows the right
// outcome, so kingbus does not.
func endXA(xid string) string {
	return fmt.Sprintf("It keeps its locks on the server until you end it: SET sql_log_bin = OFF; XA ROLLBACK %s; "+
		"or XA COMMIT. A later restore of this server needs it open", xid)
}

// openAt returns the XA transactions that are open after all transactions before a boundary, and
// after those in later.
func (r *Restorer) openAt(ctx context.Context, end binlog.Position, later gtid.Set) (open []openXA, err error) {
	from, err := r.Binlog.Find(ctx, stream.Target{Position: before(r.Binlog.Status().Files, end, xaWindow)})
	if inside := (*stream.PositionError)(nil); errors.As(err, &inside) {
		from, err = r.Binlog.Find(
			ctx,
			stream.Target{Position: binlog.Position{File: inside.At.File, Pos: inside.Start}},
		)
	}
	if err != nil {
		return nil, err
	}
	var ahead []gtid.GTID // the last ones of later
	for _, sid := range later.SIDs() {
		ahead = append(ahead, later.Last(sid))
	}
	var now openXA // the transaction that is being read
	read, counts := 0, false
	err = r.events(ctx, from.Position, func(e event) (bool, error) {
		past := !end.After(e.at)
		t, begins, err := e.transaction()
		if err != nil || begins && past && len(ahead) == 0 {
			return false, err
		}
		if begins {
			now, counts = openXA{gtid: t.id, at: e.at}, !past || later.Contains(t.id)
			ahead = slices.DeleteFunc(ahead, func(g gtid.GTID) bool { return g == t.id })
		}
		if read += int(e.header.Length); read > xaBytes {
			return false, fmt.Errorf("the search ends after %d MiB", xaBytes>>20)
		}
		xid, prepares, err := e.xa()
		if xid != "" && counts {
			open = slices.DeleteFunc(open, func(x openXA) bool { return x.xid == xid })
			now.xid = xid
			if prepares {
				open = append(open, now)
			}
		}
		return true, err
	})
	if err != nil {
		return nil, err
	}
	return open, nil
}

// before returns the position that is a number of bytes before another one, or the oldest position.
func before(files stream.Files, at binlog.Position, distance uint64) binlog.Position {
	for i := files.Index(at.File); i > 0 && at.Pos < distance; i-- {
		distance -= at.Pos
		at = binlog.Position{File: files[i-1].Name, Pos: files[i-1].Size}
	}
	at.Pos = max(at.Pos-min(at.Pos, distance), binlog.MagicSize)
	return at
}

// xa returns the XID of the XA transaction that an event prepares or ends, or "".
func (e event) xa() (xid string, prepares bool, err error) {
	switch e.header.Type {
	case binlog.TypeXAPrepare:
		x, err := binlog.ParseXAPrepare(e.data, e.checksum)
		return mysqlctl.XID(x.Format, x.GTRID, x.BQUAL), !x.OnePhase, err
	case binlog.TypeQuery:
		q, err := binlog.ParseQuery(e.data, e.checksum)
		for _, verb := range []string{"XA COMMIT ", "XA ROLLBACK "} {
			if rest, found := bytes.CutPrefix(q.Text, []byte(verb)); found {
				return string(rest), false, err
			}
		}
		return "", false, err
	case binlog.TypeTransactionPayload:
		if len(e.data) == int(e.header.Length) {
			return e.compressedXA()
		}
	}
	return "", false, nil
}

// compressedXA is xa for a compressed transaction.
func (e event) compressedXA() (xid string, prepares bool, err error) {
	in, err := binlog.NewPayloadReader(e.data, e.checksum)
	if err != nil {
		return "", false, err
	}
	defer in.Close()
	for first := true; xid == ""; first = false {
		inner := event{checksum: binlog.ChecksumNone}
		inner.data, err = in.Next()
		if errors.Is(err, io.EOF) || err == nil && first && !bytes.Contains(inner.data, []byte("XA START ")) {
			return "", false, nil
		}
		if err == nil {
			inner.header, err = binlog.ParseHeader(inner.data)
		}
		if err == nil && inner.header.Type == binlog.TypeXAPrepare {
			xid, prepares, err = inner.xa()
		}
		if err != nil {
			return "", false, err
		}
	}
	return xid, prepares, nil
}
