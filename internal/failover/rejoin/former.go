package rejoin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
)

// leftError is why kingbus leaves a server to an operator. Without final, a setting or a grant can change that.
type leftError struct {
	why   string
	final bool
}

func (e *leftError) Error() string { return e.why }

// rejoin makes a former source a replica, or begins its rewind, or stores why it does neither. With last, any error
// is such a reason. This is no operator's attention: see Store.attend.
func (a *Automatic) rejoin(ctx context.Context, s mysqlctl.Server, seen *roster.Roster, last bool) error {
	f, noted := seen.Former(s.Name)
	if !noted {
		return roster.ErrChanged
	}
	crashed, err := a.crashedOrDurable(ctx, s)
	if err != nil {
		return err
	}
	st, err := a.fleet.Polling().Read(ctx, s, instance.Settings|instance.GTIDs|instance.Channels)
	if err != nil {
		return err
	}
	stored := a.fleet.Stream.Status().WithImported()
	if st.Replicating && !st.Channel.Foreign() || !f.Had.ContainsSet(st.Executed.Intersect(stored)) ||
		a.fleet.Host.Source() == s.Address() { // it has had a role since
		return a.fleet.Store.Replace(ctx, seen, roster.FormerPrefix+s.Name, nil)
	}
	if f.Final {
		return nil
	}
	errant := st.Errant(stored)
	if crashed {
		if err = a.replaceCrashed(ctx, s, f, st); err == nil {
			a.log.Info("a former source needs a copy after its crash", "server", s.Name)
			return nil
		}
	} else if err = untouched(f, s, st, stored); err == nil {
		err = a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error { return a.rejoiner.crashedTables(ctx, c, s.Name) })
	}
	if err == nil && !errant.IsEmpty() {
		if err = a.rewindByItself(ctx, s, f, errant); err == nil {
			a.log.Info("rewinding a former source", "server", s.Name, "gtids", errant.Line())
			return nil
		}
		if errors.As(err, new(*leftError)) && f.Left == "" && a.attachFormer(ctx, s, seen) == nil {
			return nil // its errant transactions change no data
		}
	} else if err == nil {
		err = a.attachFormer(ctx, s, seen)
	}
	var left *leftError
	switch {
	case errors.As(err, &left):
	case err != nil && last, errors.Is(err, roster.ErrNeedsCopy), errors.Is(err, mysqlctl.ErrCopying):
		left = &leftError{err.Error(), true}
	default:
		return err
	}
	if f.Left != roster.Clip(left.why) {
		a.log.Warn("leaving a former source to an operator", "server", s.Name, "reason", left.why)
	}
	f.Left, f.Final, f.Errant = roster.Clip(left.why), left.final, errant
	return a.fleet.Store.Replace(ctx, seen, roster.FormerPrefix+s.Name, meta.Encode(f))
}

// formerLogBin is the way on for a MariaDB whose log_bin has followed a new host name.
const formerLogBin = "A MariaDB keeps its GTIDs in its binlog, whose default name is that of the host. If the old " +
	"files are still there, set log_bin to their name, and restart it"

// renamedBinlog reports whether the binlog of a former source has another name than the one that kingbus has read.
func renamedBinlog(f roster.Former, st instance.State) bool {
	name := st.Variables["log_bin_basename"]
	return f.File != "" && name != "" && !strings.HasPrefix(f.File, path.Base(name)+".")
}

// untouched returns a *leftError if somebody has given the server another use, or if its data may have changed.
func untouched(f roster.Former, s mysqlctl.Server, st instance.State, stored gtid.Set) error {
	switch err := unused(s, st); {
	case err != nil:
		return err
	case !st.Lacks(f.Had).IsEmpty() && st.MariaDB() && renamedBinlog(f, st):
		return &leftError{"its GTIDs are missing, because its binlog has got another name. " + formerLogBin, false}
	case !st.Lacks(f.Had).IsEmpty():
		return &leftError{"it has lost transactions since it was the source", true}
	case f.Vanished && !mysqlctl.Durable(st), f.Doubt != "" && st.Variables["innodb_flush_log_at_trx_commit"] == "0":
		return &leftError{"its data may not match its GTIDs after a crash, because sync_binlog or " +
			"innodb_flush_log_at_trx_commit is not 1. Rejoin it, and check its tables with `" +
			health.CompareCommand(s.Name) + "`, or load a new copy", true}
	}
	return unchangedSince(f, st.Errant(stored))
}

// unused returns a *leftError if somebody has given the server another use.
func unused(s mysqlctl.Server, st instance.State) error {
	switch {
	case st.UUID != s.UUID:
		return &leftError{"another server answers at its address", true}
	case !st.ReadOnly:
		return &leftError{"it was made writable after kingbus had fenced it", true}
	case st.Channel.Foreign() || len(st.Others) > 0:
		return &leftError{"it has a replication channel that kingbus has not set up", true}
	}
	return nil
}

// unchangedSince returns a *leftError if a server has other errant transactions than when it was left to an operator.
func unchangedSince(f roster.Former, errant gtid.Set) error {
	if f.Left != "" && !errant.Equal(f.Errant) {
		return &leftError{"its transactions have changed since it came back", true}
	}
	return nil
}

// attachFormer makes a server a replica as long as its record is unchanged.
func (a *Automatic) attachFormer(ctx context.Context, s mysqlctl.Server, seen *roster.Roster) error {
	allowed := func(ctx context.Context) error {
		err := a.rejoiner.mayChange(s.Name)(ctx)
		if err == nil && !a.fleet.Now().Same(seen, roster.FormerPrefix+s.Name) {
			err = roster.ErrChanged
		}
		return errors.Join(err, ctx.Err())
	}
	if err := a.rejoiner.AttachServer(ctx, s, false, allowed); err != nil {
		return err
	}
	a.log.Info("a server has rejoined", "server", s.Name)
	a.note(ctx, journal.Event{
		Kind: journal.ServerRejoined, What: s.Name + " became a replica of kingbus", Servers: []string{s.Name},
	})
	return a.fleet.Store.Replace(ctx, seen, roster.FormerPrefix+s.Name, nil)
}

const mayBeConfirmed = "clients may have got a confirmation for its errant transactions, because "

// mayRewind returns a *leftError unless the settings and the end of a former source allow an automatic rewind.
func (a *Automatic) mayRewind(s mysqlctl.Server, f roster.Former) error {
	switch exception, unseen := health.MariaRewind(), health.UnseenRewind(); {
	case f.Rewound:
		return &leftError{"it has got errant transactions after its rewind", true}
	case !variable.Rewinds(a.fleet.Host.Variables().Rejoin):
		return &leftError{"it has errant transactions, and the setting rejoin is clean", false}
	case f.Doubt != "" && !f.OnlyUnseen():
		return &leftError{mayBeConfirmed + f.Doubt, true}
	case f.OnlyUnseen() && !a.fleet.Store.Accepted().Covers(unseen):
		return &leftError{mayBeConfirmed + f.Doubt + ". `" + unseen.AcceptCommand() + "` accepts that", false}
	case s.Maria() && !a.fleet.Store.Accepted().Covers(exception):
		return &leftError{mayBeConfirmed + "MariaDB can confirm a commit that waits. `" + exception.AcceptCommand() +
			"` accepts that", false}
	}
	return nil
}

// keepsRightRows returns a *leftError if a former source may have the only right rows, because the present one has
// suspect tables.
func (a *Automatic) keepsRightRows(s mysqlctl.Server) error {
	source, _ := a.fleet.LastSource()
	found := a.fleet.Now().Wrong.SuspectBeyond(source.UUID, s.UUID)
	if len(found) == 0 {
		return nil
	}
	return &leftError{why: "it may have the only right rows of " + found[0].Names() + ", which are suspect at " +
		source.Name + ": see `kingbus check`"}
}

// rewindByItself begins a rewind or a rebuild if no client has got a confirmation for the errant transactions.
func (a *Automatic) rewindByItself(ctx context.Context, s mysqlctl.Server, f roster.Former, errant gtid.Set) error {
	err := a.mayRewind(s, f)
	if err == nil {
		err = a.keepsRightRows(s)
	}
	if err == nil {
		err = a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
			return checkEnding(ctx, c, f, errant, func() (mysqlctl.FileEnd, error) { return c.EndOf(ctx, f.End()) })
		})
	}
	if err == nil && f.Left == "" { // later, an operator may be connected
		_, err = a.rejoiner.quiet(ctx, s, a.rejoiner.mayChange(s.Name))
	}
	if err != nil {
		return err
	}
	contents, err := a.examineUnconfirmed(ctx, s, errant)
	if err != nil {
		return err
	}
	d, err := a.rejoiner.draftRewind(ctx, s)
	d.Automatic, d.Unseen, d.Bytes, d.former = true, f.OnlyUnseen(), contents.Size, f
	if err = a.preferCopy(ctx, s, &d, contents, err); err != nil {
		return leaveRefused(err)
	}
	if !d.Plan.Errant.Equal(errant) {
		return roster.ErrChanged
	}
	return a.saveAndBegin(ctx, s, &d, errant)
}

// examineUnconfirmed reads errant transactions. It returns a *leftError if they show that a client got a confirmation.
func (a *Automatic) examineUnconfirmed(
	ctx context.Context, s mysqlctl.Server, errant gtid.Set,
) (mysqlctl.Contents, error) {
	contents, err := a.examine(ctx, s, errant)
	if err == nil && contents.RepeatsSession {
		err = &leftError{mayBeConfirmed + "one session has committed several of them", true}
	}
	return contents, leaveRefused(err)
}

// saveAndBegin stores an automatic rewind. It first saves errant transactions in the archive, if the draft needs that.
func (a *Automatic) saveAndBegin(ctx context.Context, s mysqlctl.Server, d *draft, errant gtid.Set) (err error) {
	if (d.Unseen || d.Step == roster.RewindCopy) && !errant.IsEmpty() {
		if err := a.archiveReady(); err != nil {
			return err
		}
		// No retention removes the object, so a refusal that is repeated must come first.
		if _, err := roster.AddRewind(a.fleet.Now(), new(d.RewindRecord), d.saved, 0); err != nil {
			return leaveRefused(err)
		}
		d.Archived, err = a.rejoiner.archive.Save(ctx,
			func(w io.Writer) error { return a.copyErrant(ctx, s, errant, w) })
		if err != nil {
			return fmt.Errorf("save its errant transactions in the archive: %w", err)
		}
	}
	return leaveRefused(a.rejoiner.beginRewind(ctx, s, d))
}

// leaveRefused returns the *leftError for a refused rewind. It returns other errors as they are.
func leaveRefused(err error) error {
	var refusal *mysqlctl.RewindRefusal
	switch {
	case !errors.As(err, &refusal):
		return err
	case refusal.Fix != "":
		return &leftError{"it cannot be rewound: " + refusal.Why + ". To allow that: " + refusal.Fix, false}
	}
	return &leftError{health.NeedsRebuild + ": " + refusal.Why, true}
}

// NeedsOperator reports whether AttachServer has refused a server because of its data.
func NeedsOperator(err error) bool {
	return errors.Is(err, ErrSurplus) || errors.Is(err, roster.ErrNeedsCopy) || errors.As(err, new(*leftError))
}
