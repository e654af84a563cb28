package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// An operator who names the server of a failover can overrule some refusals by their codes: see Switch.Despite.
// No code lets a server become the source without all that kingbus has.

// hookCode is the code for a hook that fails. The other codes are those of findings.
const hookCode = "hook"

// costOf returns what it costs to overrule a code, or "" if that is not possible.
func costOf(code string) string {
	switch code {
	case health.Replication:
		return "kingbus starts its replication, and it applies everything that kingbus has, " +
			"also a statement for which it was stopped"
	case health.ErrantTransactions:
		return "its errant transactions stay in the data of the new source. Replicas and CDC tools get them late, " +
			"and from a MariaDB perhaps never, so their data can differ, and they can stop"
	case hookCode:
		return "kingbus goes on if the hook fails, so do its work by hand, such as fencing the old source, or " +
			"moving an address"
	}
	return ""
}

// CheckDespite returns why the field Despite of a request is invalid.
func (s *Switch) CheckDespite() error {
	if len(s.Despite) > 0 && (!s.Failover || s.Promoted || s.To == "") {
		return errors.New("despite is only for a failover that names its server")
	}
	for _, code := range s.Despite {
		if costOf(code) == "" {
			return fmt.Errorf("%.80q cannot be overruled; the codes are %s, %s and %s", code, health.Replication,
				health.ErrantTransactions, hookCode)
		}
	}
	return nil
}

func (s *Switch) overrules(code string) bool { return slices.Contains(s.Despite, code) }

func sortedCodes(codes []string) []string { return slices.Compact(slices.Sorted(slices.Values(codes))) }

// costs returns a warning for each overruled code.
func (s *Switch) costs() (warnings []string) {
	for _, code := range sortedCodes(s.Despite) {
		warnings = append(warnings, "despite "+code+": "+costOf(code))
	}
	return warnings
}

// offer adds to a refusal the command that overrules its codes, and the cost, if there is such a command.
func (s *Switch) offer(refused error, server string, codes ...string) error {
	var costs []string
	for _, code := range codes {
		costs = append(costs, costOf(code))
	}
	if !s.Failover || len(codes) == 0 || slices.Contains(costs, "") {
		return refused
	}
	command := "kingbus source failover " + input.Shell(server) + " --despite " +
		strings.Join(sortedCodes(slices.Concat(s.Despite, codes)), ",")
	if s.Force {
		command += " --force"
	}
	if s.Seconds > failoverTime.Seconds() {
		command += fmt.Sprintf(" --timeout %.0fs", s.Seconds)
	}
	return fmt.Errorf("%w. To go on anyway, run `%s`. The cost: %s", refused, command, strings.Join(costs, "; "))
}

// failoverRefusal is refusal for a failover. It also has the way through.
func (r reader) failoverRefusal(ctx context.Context, l *Listed, sw Switch) error {
	refused := refusal(l, origin{lost: true}, sw)
	obstacles := l.Findings.With(health.BlocksFailover)
	if err := r.firm(ctx, l, obstacles); err != nil {
		return fmt.Errorf("%w. That cannot be overruled, because %w", obstacles.Refusal(), err)
	}
	var open *health.Refused
	if !errors.As(refused, &open) {
		return refused
	}
	var codes []string
	for _, f := range open.Findings {
		codes = append(codes, f.ID)
	}
	return sw.offer(refused, l.Name, codes...)
}

// firm returns why a failover to a server would not work, or not be safe, if its obstacles were overruled.
func (r reader) firm(ctx context.Context, l *Listed, obstacles health.Findings) error {
	st, now := l.state, r.fleet.Stream.Status()
	switch {
	case obstacles.Contains(health.Replication) && st.Channel == nil:
		return errors.New("it has no replication channel")
	case !obstacles.Contains(health.ErrantTransactions):
		return nil
	case now.Rewinds.CheckServer(st.UUID, st.Executed, now.Histories.Current(), now.HistoryNow()) != nil &&
		!st.Lacks(now.Executed).IsEmpty():
		return errors.New("a rewind has removed these transactions, so the nodes do not send it the rest")
	case !st.ReadOnly && (st.Channel == nil || r.fleet.Now().Of(l.Name).Unfenced):
		return errors.New("it may still accept writes as a former source. That command makes it read-only")
	case st.MariaDB() && st.Channel == nil && !st.Lacks(r.fleet.Stream.Status().Executed).IsEmpty():
		return errNoPosition
	case st.MariaDB():
		return nil
	}
	return r.On(ctx, l.login, func(c mysqlctl.Conn) error {
		purged, err := c.Purged(ctx)
		if gone := purged.Intersect(l.Errant); err == nil && !gone.IsEmpty() {
			return fmt.Errorf("its binlog no longer has %s, so kingbus could not follow it. Fail over by hand "+
				"(docs/failover.md), and begin a new history", gone.Line())
		}
		return err
	})
}

// errNoPosition is for a MariaDB with errant transactions and no channel. It would continue after them.
var errNoPosition = errors.New("it has no channel, and would skip transactions of kingbus. Set its " +
	"gtid_slave_pos to the last transaction that it shares with kingbus, and let it replicate from a node")

// hookBefore runs the hook before a switch.
func (r *Runner) hookBefore(ctx context.Context, sw *Switch) error {
	err := r.fleet.Host.Hook(ctx, EventBefore, *sw)
	if err != nil && !sw.overrules(hookCode) {
		return sw.offer(err, sw.To, hookCode)
	}
	if err != nil {
		r.cfg.Log.Warn("the hook has failed; going on as the operator has asked", "error", err)
	}
	return nil
}

// storedTerms is the value of TermsKey. It counts only for the switch with its ID.
type storedTerms struct {
	ID      uint64   `json:"id,string"`
	Despite []string `json:"despite,omitempty"`
	Stopped bool     `json:"stopped,omitempty"`
	// Read means that a leader which knows this key has carried out a step.
	Read bool `json:"read,omitempty"`
}

// putTerms adds the terms of the switch to a change of the settings.
func (s *Switch) putTerms(values Change) {
	if len(s.Despite) > 0 || s.stopped {
		values[TermsKey] = meta.Encode(storedTerms{s.ID, s.Despite, s.stopped, s.Step != StepCheck})
	}
}

// ReadTerms completes the switch from a value of TermsKey, which may be missing.
func (s *Switch) ReadTerms(value json.RawMessage) {
	var t storedTerms
	if json.Unmarshal(value, &t) != nil || t.ID != s.ID {
		return
	}
	s.Despite, s.stopped = t.Despite, t.Stopped
	if s.Step == StepFailed && !t.Read {
		s.Error += ". The leader runs an older kingbus, which does not know --despite: " +
			"`kingbus node transfer NAME` makes an upgraded node the leader"
	}
}
