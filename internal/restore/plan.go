package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/catalogue"
	"kingbus/internal/formats"
	"kingbus/internal/meta"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/stream"
)

// Moment is the moment to which a server is restored.
type Moment struct {
	// Target is a time, or the first transaction that is left out.
	stream.Target
	// Latest means everything that kingbus has.
	Latest bool
	// Backup says where the replay begins.
	Backup Backup
}

// Transaction identifies a transaction for people. If the clock of the source was set back, GTID
// can be missing.
type Transaction struct {
	GTID string `json:"gtid"`
	// Committed is when the source committed it.
	Committed time.Time `json:"committed"`

	anonymous bool // the transaction has no GTID
}

// Plan says what a restored server will have.
type Plan struct {
	// End is the boundary in the binlog up to which the server gets transactions.
	End binlog.Position `json:"end"`
	// Last is the last transaction before it, and Next the first one after it. They are missing if
	// there is none.
	Last *Transaction `json:"last,omitempty"`
	Next *Transaction `json:"next,omitempty"`
	// Version is that of the server.
	Version string `json:"version"`
	// Executed has the transactions that the server has now.
	Executed gtid.Set `json:"gtid_executed"`
	// Left is how many transactions the server has to replay.
	Left uint64 `json:"left"`
	// Warnings name rows that are in no binlog, and in which the server can differ from the source.
	Warnings []string `json:"warnings,omitempty"`
}

// Plan finds a moment in the binlog, and checks that the server can be restored to it. It changes
// nothing.
func (r *Restorer) Plan(ctx context.Context, s mysqlctl.Server, to Moment) (Plan, error) {
	p, err := r.plan(ctx, s, to)
	return p, r.explain(err)
}

func (r *Restorer) plan(ctx context.Context, s mysqlctl.Server, to Moment) (p Plan, err error) {
	if err := r.Binlog.CatchUp(ctx); err != nil {
		return p, err
	}
	if err := r.supported(); err != nil {
		return p, err
	}
	place, err := r.find(ctx, to)
	if err == nil {
		p.Last, p.Next, err = r.around(ctx, place)
	}
	if err == nil && p.Next == nil && !to.Time.IsZero() { // the source may have committed more by then
		if err = r.complete(ctx, place); err == nil {
			place, err = r.find(ctx, to)
		}
		if err == nil {
			p.Last, p.Next, err = r.around(ctx, place)
		}
	}
	if err != nil {
		return p, err
	}
	if r.Vouch != nil {
		if err := r.Vouch(ctx, to.Time, place); err != nil {
			return p, err
		}
	}
	p.End = place.Position
	connected := false
	err = r.dial.On(ctx, s, func(c mysqlctl.Conn) error {
		connected = true
		st, err := r.look(ctx, c, s)
		if err != nil {
			return err
		}
		if err := r.confirm(ctx, c, st, to.Backup); err != nil {
			return err
		}
		lacks, err := r.fits(ctx, st, place)
		p.Version, p.Executed, p.Left = st.Version, st.Executed, lacks.Count()
		p.Warnings = importWarnings(r.importsUpTo(place), st.Executed, lacks)
		if err != nil || p.Left == 0 {
			return err
		}
		if format := r.Binlog.Status().Node.Format; format < formats.Replay && !st.attached(p.End) {
			return meta.TooEarly("a restore", formats.Replay, format) // older nodes cannot read its account
		}
		return r.available(ctx, st)
	})
	if err != nil && !connected {
		err = &Refusal{err, "check --server, --user and the password. The node connects to the server, and the " +
			"restored backup may have replaced the server's accounts"}
	}
	return p, err
}

// byHand is the next step for binlog without GTIDs.
const byHand = "replay the binlog with mysqlbinlog, from the file and position of the backup"

// supported refuses a binlog whose transactions a MySQL server cannot request by GTID.
func (r *Restorer) supported() error {
	switch source := r.Binlog.Status().Source; {
	case binlog.IsMariaDB(source.Version):
		return refuse("replay the binlog with mariadb-binlog, from the file and position of the backup",
			"the source is a MariaDB, and this command restores only MySQL servers")
	case !strings.EqualFold(source.Variables["gtid_mode"], "ON"):
		return refuse(byHand, "the binlog has no GTIDs: the source's gtid_mode is not ON")
	}
	return nil
}

// beginsWithGTIDs refuses a server without GTIDs if the oldest transaction has none. The replay
// would leave out such transactions, and nothing says which of them the backup contains.
func (r *Restorer) beginsWithGTIDs(ctx context.Context) error {
	anonymous := false
	err := r.scan(ctx, oldest, func(_ binlog.Position, t Transaction) bool {
		anonymous = t.anonymous
		return false
	})
	if err == nil && anonymous {
		return refuse("use a backup from after gtid_mode was set to ON, or "+byHand,
			"the server has no GTIDs, and the binlog begins with transactions that have none")
	}
	return err
}

// oldest is the beginning of the oldest file.
var oldest = binlog.Position{Pos: binlog.MagicSize}

// find returns the boundary for a moment.
func (r *Restorer) find(ctx context.Context, to Moment) (stream.Place, error) {
	if to.Latest {
		return r.Binlog.Find(ctx, stream.Target{Position: r.Binlog.Status().End})
	}
	place, err := r.Binlog.Find(ctx, to.Target)
	switch now := r.Binlog.Status(); {
	case !errors.Is(err, stream.ErrNotYet) || len(now.Files) == 0:
	case !to.GTID.IsZero():
		err = refuse("check the GTID. If the source has just committed it, try again", "%w",
			reworded{err, fmt.Sprintf("kingbus has not received %s. It has %s", to.GTID, brief(now.Executed))})
	default:
		err = refuse("a time without an offset is UTC: add yours, like +01:00. `--to latest` restores everything "+
			"that kingbus has", "%w", reworded{err, "this moment is in the future: it is " +
			now.Now.UTC().Format(time.DateTime+" MST") + " now"})
	}
	return place, err
}

// around returns the last transaction before a place, and the first one after it. It refuses a
// place that a replay by GTID cannot reach.
func (r *Restorer) around(ctx context.Context, place stream.Place) (last, next *Transaction, err error) {
	err = r.scan(ctx, place.Position, func(_ binlog.Position, t Transaction) bool {
		next = &t
		return false
	})
	if err != nil || place.Time.IsZero() {
		return nil, next, err
	}
	last = &Transaction{Committed: place.Time}
	from, err := r.Binlog.Find(ctx, stream.Target{Time: stream.At(place.Time)})
	if errors.Is(err, stream.ErrNotYet) { // the source's clock is ahead of what kingbus knows
		from, err = r.Binlog.Find(ctx, stream.Target{Time: stream.Ago(0)})
	}
	if errors.Is(err, stream.ErrPurged) { // it is the oldest transaction
		from.Position, err = oldest, nil
	}
	if err != nil {
		return nil, next, err
	}
	// Without a change of the source's clock, only the last transaction is in between.
	most := maxBetween
	err = r.scan(ctx, from.Position, func(at binlog.Position, t Transaction) bool {
		if most--; most < 0 || !place.Position.After(at) {
			return false
		}
		last = &t
		return true
	})
	if last.Committed = last.Committed.UTC(); !last.Committed.Equal(place.Time) {
		last = &Transaction{Committed: place.Time}
	}
	if err == nil && last.anonymous {
		err = refuse(byHand, "the last transaction before this moment has no GTID: gtid_mode was not ON then")
	}
	return last, next, err
}

// maxBetween limits how many transactions around reads.
const maxBetween = 10000

// scan calls f for each transaction after a boundary, until f returns false. at is where it begins.
func (r *Restorer) scan(
	ctx context.Context, from binlog.Position, f func(at binlog.Position, t Transaction) bool,
) error {
	in, err := catalogue.Await(ctx, func() (catalogue.Reader, error) {
		return r.Binlog.SeekPosition(from.File, from.Pos)
	})
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // always nil
	var events scanner
	if in.Start().Pos != binlog.MagicSize {
		format, _, err := in.Head()
		if err != nil {
			return err
		}
		if err := events.learn(format); err != nil {
			return err
		}
	}
	for ctx.Err() == nil {
		c, err := catalogue.Await(ctx, in.Next)
		if errors.Is(err, stream.ErrEnd) {
			return nil
		}
		if err != nil {
			return err
		}
		if more, err := events.chunk(c, f); err != nil || !more {
			return err
		}
	}
	return context.Cause(ctx)
}

// scanner finds the beginnings of transactions.
type scanner struct {
	checksum binlog.Checksum
	rest     uint64 // bytes of an event that are in the next chunks
}

func (s *scanner) learn(format []byte) error {
	f, err := binlog.ParseFormatDescription(format)
	s.checksum = f.Checksum
	return err
}

func (s *scanner) chunk(c stream.Chunk, f func(binlog.Position, Transaction) bool) (more bool, err error) {
	for at, data := c.Pos, c.Data; len(data) > 0; {
		if s.rest == 0 {
			h, err := binlog.ParseHeader(data)
			if err != nil {
				return false, err
			}
			s.rest = uint64(h.Length)
			event := data[:min(uint64(len(data)), s.rest)]
			switch {
			case h.Type == binlog.TypeFormatDescription:
				err = s.learn(event)
			case h.Type.IsGTID():
				var g binlog.GTIDEvent
				if g, err = binlog.ParseGTID(event, s.checksum); err == nil {
					committed := time.UnixMicro(int64(g.ImmediateCommitTime))
					if g.ImmediateCommitTime == 0 { // before MySQL 8.0
						committed = time.Unix(int64(h.Timestamp), 0)
					}
					t := Transaction{GTID: g.GTID.String(), Committed: committed.UTC(), anonymous: g.GTID.IsZero()}
					if !f(binlog.Position{File: c.File, Pos: at}, t) {
						return false, nil
					}
				}
			}
			if err != nil {
				return false, fmt.Errorf("%s:%d: %w", c.File, at, err)
			}
		}
		n := min(s.rest, uint64(len(data)))
		at, data, s.rest = at+n, data[n:], s.rest-n
	}
	return true, nil
}

// complete waits until kingbus has everything that the source has committed by now. Only then is it
// certain that no transaction is missing before a moment after the last one.
func (r *Restorer) complete(ctx context.Context, end stream.Place) error {
	ctx, cancel := context.WithTimeout(ctx, sourceTime)
	defer cancel()
	now, err := r.Source(ctx)
	if err != nil {
		return refuse("`--to latest` restores everything that kingbus has",
			"kingbus has the binlog only up to %s, and cannot ask the source whether it has committed more: %w",
			timeText(end.Time), err)
	}
	for {
		changed := r.Binlog.Changed()
		if r.Binlog.HasExecuted(now.Executed) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return refuse("try again, or restore everything that kingbus has with `--to latest`",
				"kingbus has the binlog only up to %s, and has not received all of the source's transactions yet",
				timeText(end.Time))
		}
	}
}

// sourceTime limits how long complete waits.
const sourceTime = 5 * time.Second

func timeText(t time.Time) string {
	if t.IsZero() {
		return "its beginning"
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// Binlog is the binlog that can be had. catalogue.Catalogue implements it, and describes the
// methods.
type Binlog interface {
	Status() stream.Status
	CatchUp(ctx context.Context) error
	Changed() <-chan struct{}
	HasExecuted(set gtid.Set) bool
	Find(ctx context.Context, t stream.Target) (stream.Place, error)
	SeekPosition(file string, pos uint64) (catalogue.Reader, error)
	SeekGTID(have gtid.Set) (catalogue.Reader, error)
}
