package fleet

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
)

// A handover refuses a replica to which applications cannot log in, but a failover takes it as the last resort. After
// a planned stop, that would turn a restart into an outage that only an operator can end. So the handover pauses
// automatic failover, and the leader ends that pause as soon as it is of no use.
//
// The same holds for a replica with another time zone or sql_mode. In a rolling change of such an option, the source
// returns with the replica's value, while a failover would give the replica the old one.

// returnTime is how long failovers wait for the source at most.
const returnTime = 5 * time.Minute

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

// isWorseThanWaiting reports whether the return of the source is better than a failover to a replica.
func isWorseThanWaiting(l Listed, unseen []string) bool {
	return shutsOut(l, unseen) || len(otherSettingsOf(l)) > 0
}

// needsWait reports whether that is so for a replica that has no other obstacle to a handover.
func needsWait(l Listed, source instance.State) bool {
	other := func(f health.Finding) bool {
		return !locksOut(f) && f.ID != health.OtherSettings && !f.Has(health.Suspect)
	}
	return !l.Source && !l.stopping && isWorseThanWaiting(l, unseenOf(l, source)) &&
		!slices.ContainsFunc(l.Findings.With(health.BlocksSwitchover|health.BlocksFailover), other)
}

// beginWait pauses automatic failover if a replica in list has only such obstacles. refusal is why no replica can take
// over, and beginWait returns it with what follows from it.
func (r Reader) beginWait(ctx context.Context, list []Listed, source mysqlctl.Server, refusal error) error {
	var from instance.State
	if i := slices.IndexFunc(list, func(l Listed) bool { return l.Name == source.Name }); i >= 0 {
		from = list[i].state
	}
	i := slices.IndexFunc(list, func(l Listed) bool { return needsWait(l, from) })
	if i < 0 {
		return refusal
	}
	pause := roster.Pause{ID: rand.Text(), Left: returnTime, Server: source.Name, Unseen: unseenOf(list[i], from)}
	var why []string
	if accounts := append(shutOutOf(list[i]), pause.Unseen...); len(accounts) > 0 {
		why = append(why, "these accounts cannot log in to "+list[i].Name+": "+strings.Join(accounts, ", "))
	}
	if texts := otherSettingsOf(list[i]); len(texts) > 0 {
		why = append(why, list[i].Name+" has other settings: "+strings.Join(texts, "; "))
	}
	pause.Why = roster.Clip(strings.Join(why, "; "))
	err := r.rememberShutOut(ctx, list, source.Name) // first, because the leader may not have seen these clients
	if err == nil {
		err = r.fleet.Store.PutIf(ctx, roster.PauseKey, meta.Encode(pause),
			func(now *roster.Roster) bool { return !now.PausedByOperator() })
	}
	if err != nil {
		return fmt.Errorf("%w. A failover may still promote %s, because kingbus cannot pause failovers: %w",
			refusal, list[i].Name, err)
	}
	return fmt.Errorf("%w. So automatic failover waits up to five minutes for the return of %s", refusal, source.Name)
}

// EndWait ends the pause of a handover if its server is back or replaced, or if a failover would be no
// worse. seen are the settings before a survey, and likely is its result. The next call repeats what fails.
func (f *Fleet) EndWait(ctx context.Context, seen *roster.Roster, source mysqlctl.Server, likely *Listed) {
	if seen.Pause.Server == "" {
		return
	}
	waits := seen.Pause.Server == source.Name && (likely == nil || isWorseThanWaiting(*likely, seen.Pause.Unseen))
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
