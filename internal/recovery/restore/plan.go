package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// Moment is the moment to which a server is restored.
type Moment struct {
	// Target is a time, or the first transaction that is left out.
	stream.Target
	// Latest means everything that kingbus has.
	Latest bool
	// AnyAge means that Latest need not be recent, as in the test of a backup, or that the caller has checked that.
	AnyAge bool
	// Relative means that the time is an age, so the same request names a later moment each time.
	Relative bool
	Options
}

// Transaction identifies a transaction for people. If the clock of the source was set back, or an
// archived file is corrupt, GTID can be missing.
type Transaction struct {
	GTID string `json:"gtid"`
	// Committed is when the source committed it.
	Committed time.Time `json:"committed"`

	id        gtid.GTID
	at        binlog.Position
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
	// ArchiveComplete is the time up to which the archive has all commits of the source. Only a restore to the
	// latest moment of an archive has it.
	ArchiveComplete time.Time `json:"archive_complete,omitzero"`
	// Version is that of the server.
	Version string `json:"version"`
	// Executed has the transactions that the server has now.
	Executed gtid.Set `json:"gtid_executed"`
	// Left is how many transactions the server has to replay.
	Left uint64 `json:"left"`
	// Kept means that End is that of an unfinished restore. The age in the request names a later
	// moment by now.
	Kept bool `json:"kept,omitempty"`
	// Warnings say how the server can differ from the source, and name open XA transactions.
	Warnings []string `json:"warnings,omitempty"`
	// Doubts are the warnings because of which the result may not be exact.
	Doubts Doubts `json:"doubts,omitempty"`
	// JudgeAfter is present if only the restored server can show whether some statements are repeatable. They follow
	// these GTIDs. Pass it on to the requests of the restore.
	JudgeAfter *gtid.Set `json:"judge_after,omitempty"`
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
	began := r.Binlog.Status()
	place, badMoment := r.locate(ctx, to, &p)
	if badMoment != nil && !errors.As(badMoment, new(*Refusal)) {
		return p, badMoment
	}
	connected := false
	err = r.dial.On(ctx, s, func(c mysqlctl.Conn) error {
		connected = true
		var found obstacles
		st, err := r.look(ctx, c, s, to.Options, &found)
		if err == nil && to.Relative && st.keepsEnd(place, badMoment) {
			p.Kept = true
			place, badMoment = r.unfinished(ctx, st, &p)
		}
		if err == nil && badMoment == nil {
			err = r.at(place.Position).planFor(ctx, c, st, place, &p, &found)
			p.Doubt("time", fractionWarnings(began, to, place.Time)...)
		}
		if err != nil || len(found) > 0 {
			found.add(badMoment)
		}
		return found.and(err)
	})
	if err != nil && !connected {
		found := obstacles{&Refusal{err, "check the address, --user and the password. The node connects to the " +
			"server, and the restored backup may have replaced the server's accounts"}}
		return p, found.and(badMoment)
	}
	return p, cmp.Or(err, badMoment)
}

// locate returns the boundary for a moment, and describes it in p.
func (r *Restorer) locate(ctx context.Context, to Moment, p *Plan) (stream.Place, error) {
	place, err := r.find(ctx, to)
	if err == nil {
		p.Last, p.Next, err = r.at(place.Position).around(ctx, place)
	}
	if err == nil && p.Next == nil && !to.Time.IsZero() { // the source may have committed more by then
		if err = r.complete(ctx, place, to.Time); err == nil {
			place, err = r.find(ctx, to)
		}
		if err == nil {
			p.Last, p.Next, err = r.at(place.Position).around(ctx, place)
		}
	}
	if err == nil && !to.Time.IsZero() && place.Executed.IsMaria() {
		place, err = r.settleTime(ctx, to.Time, place, p)
	}
	if err == nil && r.Vouch != nil {
		err = r.Vouch(ctx, to.Time, place)
	}
	if err == nil {
		r.dateLatest(ctx, to, place, p)
	}
	p.End = place.Position
	return place, err
}

// keepsEnd reports whether the server has an unfinished restore that may end before the place which
// an age names now. The replay must not go further, because the mistake follows its end.
func (st looked) keepsEnd(now stream.Place, unknown error) bool {
	if st.replay == nil {
		return st.attached()
	}
	unfinished := st.attached() || st.replay.Executed.ContainsSet(st.Executed.Subtract(st.how.Skip))
	return unfinished && (unknown != nil || now.Position.After(st.replay.End))
}

// unfinished is locate for the end of an unfinished restore.
func (r *Restorer) unfinished(ctx context.Context, st looked, p *Plan) (stream.Place, error) {
	if st.replay == nil {
		return stream.Place{}, refuse("name the moment with a time or with --before-gtid, as the first plan showed it",
			"the end of the server's unfinished restore is unknown, and this age names a later moment by now")
	}
	return r.locate(ctx, Moment{Target: stream.Target{Position: st.replay.End}}, p)
}

// planFor describes the replay of a server in p, and adds its obstacles to found.
func (r *Restorer) planFor(
	ctx context.Context, c mysqlctl.Conn, st looked, place stream.Place, p *Plan, found *obstacles,
) error {
	place, err := r.planDeleted(ctx, st, place, p)
	if err != nil {
		return err
	}
	k, err := r.check(ctx, c, st, place, found)
	if err != nil || len(*found) > 0 {
		return err
	}
	p.Version, p.Executed = st.Version, st.Executed
	p.Left = st.left(place) + k.again.Count() - r.leftOut(st).Count()
	p.Doubt("import", importWarnings(r.importsUpTo(place), st.Executed, place.Executed.Subtract(st.Executed))...)
	p.Doubt("gap", r.gapWarnings(st.Executed, place)...)
	p.Doubt("backup", k.doubts...)
	p.Warnings = slices.Concat(p.Warnings, k.warnings, r.endWarnings(ctx, place.Position))
	p.Doubt("skip", skipWarnings(st.how.Skip)...)
	p.doubtEnd(r.Ending)
	if st.replaying() && !st.how.Backup.GTIDs.IsEmpty() { // the statements of the earlier attempt count, too
		st.Executed = st.how.Backup.GTIDs
	}
	if st.left(place) == 0 {
		return nil
	}
	followed, err := r.goalOf(st, place).follow(ctx, st.Executed, nil)
	if err != nil {
		return err
	}
	if followed.Asks() {
		p.JudgeAfter = new(st.Executed)
	}
	doubts, err := followed.before(ctx, c)
	p.Warnings = append(p.Warnings, doubts.Texts()...)
	doubts, _ = doubts.Split()
	p.Doubts = append(p.Doubts, doubts...)
	return err
}

// goalOf returns the goal of an operator's server.
func (r *Restorer) goalOf(st looked, place stream.Place) Goal {
	return Goal{History: r.Binlog.Status().Histories.Of(place.Position.File), r: r, place: place, skip: st.how.Skip}
}

// fractionWarnings warns if the last transaction may be later than the time of the moment. An age names no
// exact moment, because its fraction is only that of the time at which the command has run.
func fractionWarnings(st stream.Status, to Moment, last time.Time) []string {
	now := st.Now.Add(time.Duration(st.Source.ClockAhead) * time.Second)
	if !binlog.IsMariaDB(st.Source.Version) || to.Relative || !to.Time.Before(last.Add(time.Second), now) {
		return nil
	}
	return []string{"MariaDB's binlog has whole seconds, so the server gets ALL transactions of " +
		last.UTC().Format(time.DateTime+" MST") + ", also those after this moment. To leave them out, give a " +
		"time without a fraction, or use --before-gtid"}
}

// byHand is the next step for binlog without GTIDs.
const byHand = "replay the binlog with mysqlbinlog, from the file and position of the backup"

// supported refuses a binlog whose transactions a server cannot request by GTID.
func (r *Restorer) supported() error {
	source := r.Binlog.Status().Source
	if !binlog.IsMariaDB(source.Version) && !strings.EqualFold(source.Variables["gtid_mode"], "ON") {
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
		end, err := r.latest(to.Options.History)
		if err != nil {
			return stream.Place{}, err
		}
		return r.Binlog.Find(ctx, stream.Target{Position: end})
	}
	to.Target.History = to.Options.History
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
	if place.Unknown {
		return nil, nil, refuse(byHand, "an older release has stored this part of the binlog without MariaDB's GTIDs")
	}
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
	if catalogue.IsCorrupt(err) { // a search by time also reads older files, which the replay may not need
		return last, next, nil
	}
	if err != nil {
		return nil, next, err
	}
	// Without a change of the source's clock, only transactions with the time of the last one are in between.
	// MariaDB has whole seconds, so these can be many.
	most := maxBetween
	err = r.scan(ctx, from.Position, func(at binlog.Position, t Transaction) bool {
		if !place.Position.After(at) {
			return false
		}
		if !t.Committed.Equal(place.Time) {
			most--
		}
		last = &t
		return most > 0
	})
	if last.Committed = last.Committed.UTC(); !last.Committed.Equal(place.Time) {
		last = &Transaction{Committed: place.Time}
	}
	if err == nil && last.anonymous {
		err = refuse(byHand, "the last transaction before this moment has no GTID: gtid_mode was not ON then")
	}
	return last, next, err
}

// maxBetween limits how many transactions with other times around reads. Beyond it, the last GTID is unknown.
const maxBetween = 10000

// complete waits until kingbus has everything that the source has committed by now. Only then is it
// certain that no transaction is missing before a moment after the last one.
func (r *Restorer) complete(ctx context.Context, end stream.Place, to stream.When) error {
	if err := cmp.Or(r.endedBefore(end), r.Ending.Early); err != nil {
		return err
	}
	if r.Ending.Reaches != nil {
		return r.Ending.Reaches(ctx, to.Timestamp(r.Binlog.Status().Now))
	}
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
	Settings() meta.Settings
	Timestamp(w stream.When) (at, now time.Time)
	ReadBack(ctx context.Context, enough func() bool) error
	CatchUp(ctx context.Context) error
	Changed() <-chan struct{}
	HasExecuted(set gtid.Set) bool
	Find(ctx context.Context, t stream.Target) (stream.Place, error)
	SeekPosition(file string, pos uint64) (catalogue.Reader, error)
	SeekGTID(have gtid.Set) (catalogue.Reader, error)
	SeekMaria(have gtid.Position) (catalogue.Reader, stream.MariaStart, error)
}
