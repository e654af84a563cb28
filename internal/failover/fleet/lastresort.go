package fleet

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// This file has the rule for a replica that is only a last resort. No planned step takes it, and a failover takes it
// after all others. But the return of the source is better still, so a failover first waits verdict.ReturnTime:
//
//	the replica                  the failover waits
//	locks applications out       after a handover
//	has other settings           after a handover
//	is suspect                   after a handover, and after any other end of only the source's process
//
// Other settings count because, in a rolling change of an option, the source returns with the replica's value, while a
// failover would give the replica the old one. A replica is suspect if roster.Roster.Suspicion says so.
//
// A handover stores its wait as a pause of automatic failover, which the leader ends as soon as it is of no use. The
// other wait needs no record: see verdict.Facts.ReturnLeft.

// ErrNoSuccessor is returned if no replica can become the source.
var ErrNoSuccessor = errors.New("no managed server can replace the source")

// Unsettled is the ErrNoSuccessor of a handover that a comparison can still end.
type Unsettled struct{ error }

func (u Unsettled) Unwrap() error { return u.error }

// locksOut reports whether a finding means that applications cannot log in.
func locksOut(f health.Finding) bool {
	return f.ID == health.NoAccount || f.ID == health.LockedOut || f.ID == health.NoCertificate
}

// shutOutOf returns the accounts in use that cannot log in to a server, unless an operator has accepted that.
func shutOutOf(l Listed) (accounts []string) {
	for _, f := range l.Findings.Open() {
		if f.ID == health.NoAccount {
			accounts = append(accounts, f.Detail)
		}
	}
	return accounts
}

// unseenOf returns the other accounts whose plugin is active at the source, but not at a replica. They count as in use
// if the source counts no logins, because its process list misses short connections.
func unseenOf(l Listed, source instance.State) (accounts []string) {
	if source.CountsLogins() {
		return nil
	}
	for _, plugin := range source.Logins {
		accounts = append(accounts, l.state.Stranded[plugin]...)
	}
	accounts = slices.DeleteFunc(accounts, func(account string) bool {
		seen := func(f health.Finding) bool { return f.ID == health.NoAccount && f.Detail == account }
		return slices.ContainsFunc(l.Findings, seen)
	})
	return accounts[:min(len(accounts), maxShutOut)]
}

// shutsOut reports whether an account in use, or one of unseen, cannot log in to a server.
func shutsOut(l Listed, unseen []string) bool {
	for _, accounts := range l.state.Stranded {
		if slices.ContainsFunc(accounts, func(account string) bool { return slices.Contains(unseen, account) }) {
			return true
		}
	}
	return len(shutOutOf(l)) > 0
}

// otherSettingsOf returns the differences in the settings and certificates of a replica that refuse a switchover.
func otherSettingsOf(l Listed) (texts []string) {
	for _, f := range l.Findings.With(health.BlocksSwitchover) {
		if f.ID == health.OtherSettings || f.ID == health.NoCertificate {
			texts = append(texts, f.Text)
		}
	}
	return texts
}

// suspicion returns why a replica may have other rows than the source, or "".
func (f *Fleet) suspicion(l Listed) string {
	return f.Now().Suspicion(l.login, mysqlctl.UUIDOf(f.Stream.Status().Source))
}

// hindersApplications reports whether applications would fail at a replica, or would store other data there.
func hindersApplications(l Listed, unseen []string) bool {
	return shutsOut(l, unseen) || len(otherSettingsOf(l)) > 0
}

// isWorseThanWaiting reports whether the return of the source is better than a failover to a replica.
func (f *Fleet) isWorseThanWaiting(l Listed, unseen []string) bool {
	return hindersApplications(l, unseen) || f.suspicion(l) != ""
}

// needsWait reports whether that is so for a replica that a failover may take after the stop of the source. A suspect
// one counts despite other obstacles, such as a backup or its own restart, because these can end at any moment.
func (f *Fleet) needsWait(l Listed, source instance.State) bool {
	if f.suspicion(l) != "" {
		return l.Priority != mysqlctl.Never
	}
	other := func(f health.Finding) bool { return !locksOut(f) && f.ID != health.OtherSettings }
	return !l.Source && !l.stopping && hindersApplications(l, unseenOf(l, source)) &&
		!slices.ContainsFunc(l.Findings.With(health.BlocksSwitchover|health.BlocksFailover), other)
}

// awaitsComparison reports whether a handover could take a replica once its suspect tables have proved equal. An
// obstacle that spares a failover, such as a lock, may have ended by then.
func (f *Fleet) awaitsComparison(l Listed) bool {
	return f.suspicion(l) != "" && l.err == nil && !l.stopping && !hindersApplications(l, nil) &&
		len(l.Findings.With(health.BlocksFailover)) == 0
}

// Successor returns the best replica for a source that stops. If there is none, the error is ErrNoSuccessor, and may
// be Unsettled.
func (f *Fleet) Successor(ctx context.Context, from mysqlctl.Server) (string, error) {
	to, list, err := f.successor(ctx, from)
	if err != nil && slices.ContainsFunc(list, f.awaitsComparison) {
		return "", Unsettled{err}
	}
	return to, err
}

// successor also returns all servers.
func (f *Fleet) successor(ctx context.Context, from mysqlctl.Server) (string, []Listed, error) {
	r, done := f.Asking(CheckTime)
	defer done()
	list, err := r.lookAll(ctx, sourceParts, replicaParts|instance.Definers|instance.LockTrial)
	if err != nil {
		return "", nil, err
	}
	r.judgeAll(ctx, list)
	replicas := slices.DeleteFunc(slices.Clone(list), func(l Listed) bool { return l.Name == from.Name })
	for i, l := range replicas {
		if l.Obstacle != "" {
			replicas[i].err = fmt.Errorf("%s: %s", l.Name, l.Obstacle)
		}
		replicas[i].err = cmp.Or(replicas[i].err, f.Now().Maintenance().Admits(roster.Switch{To: l.Name}))
	}
	to, err := r.best(replicas, health.BlocksSwitchover)
	return to, list, err
}

// BeginWait pauses automatic failover for a source that stops, if only a last resort could replace it. refusal is why
// it has not handed over, and BeginWait returns it with what follows from it.
func (f *Fleet) BeginWait(ctx context.Context, source mysqlctl.Server, refusal error) error {
	to, list, _ := f.successor(ctx, source) // refusal has the reason
	var from instance.State
	if i := slices.IndexFunc(list, func(l Listed) bool { return l.Name == source.Name }); i >= 0 {
		from = list[i].state
	}
	i := slices.IndexFunc(list, func(l Listed) bool { return f.needsWait(l, from) })
	if to != "" || i < 0 {
		return refusal
	}
	l := list[i]
	pause := roster.Pause{ID: rand.Text(), Left: verdict.ReturnTime, Server: source.Name, Unseen: unseenOf(l, from)}
	var why []string
	if accounts := append(shutOutOf(l), pause.Unseen...); len(accounts) > 0 {
		why = append(why, "these accounts cannot log in to "+l.Name+": "+strings.Join(accounts, ", "))
	}
	if texts := otherSettingsOf(l); len(texts) > 0 {
		why = append(why, l.Name+" has other settings: "+strings.Join(texts, "; "))
	}
	if text := f.suspicion(l); text != "" {
		why = append(why, text)
	}
	pause.Why = roster.Clip(strings.Join(why, "; "))
	err := f.rememberShutOut(ctx, list, source.Name) // first, because the leader may not have seen these clients
	if err == nil {
		err = f.Store.PutIf(ctx, roster.PauseKey, meta.Encode(pause),
			func(now *roster.Roster) bool { return !now.PausedByOperator() })
	}
	if err != nil {
		return fmt.Errorf("%w. A failover may still promote %s, because kingbus cannot pause failovers: %w",
			refusal, l.Name, err)
	}
	return fmt.Errorf("%w. So automatic failover waits up to five minutes for the return of %s", refusal, source.Name)
}

// EndWait ends the pause of a handover if its server is back or replaced, or if a failover would be no
// worse. seen are the settings before a survey, and likely is its result. The next call repeats what fails.
func (f *Fleet) EndWait(ctx context.Context, seen *roster.Roster, source mysqlctl.Server, likely *Listed) {
	if seen.Pause.Server == "" {
		return
	}
	waits := seen.Pause.Server == source.Name && (likely == nil || f.isWorseThanWaiting(*likely, seen.Pause.Unseen))
	if link := f.Host.Link(); waits && link.Followed && !link.Silent() {
		ctx, cancel := context.WithTimeout(ctx, CheckTime)
		defer cancel()
		err := f.Polling().On(ctx, source, func(c mysqlctl.Conn) (err error) {
			waits, err = f.Stopping(ctx, c, source.Name)
			return err
		})
		waits = waits || err != nil
	}
	if !waits {
		_ = f.Store.Replace(ctx, seen, roster.PauseKey, nil)
	}
}
