package observe

import (
	"cmp"
	"encoding/json"
	"strings"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
)

// Source returns the address of the source, and the verdict about it. It must not block.
type Source func() (address string, v verdict.Verdict)

const (
	switchKey = "switch"
	// forcedKey is set in the change that begins a forced failover.
	forcedKey = "forced"
	// isSource follows the new source in the event of a finished switch. Stored events have it, so it must not change.
	isSource = " is the source"
)

// InRetrospect returns the sentence of a switch's last event for a reader who sees it without the later events.
func InRetrospect(e journal.Event) string {
	if e.Kind != journal.FailoverDone && e.Kind != journal.SwitchoverDone {
		return e.What
	}
	return strings.Replace(e.What, isSource, " became the source", 1)
}

// switchOf returns the switch in a value of the settings. It returns the zero value if there is
// none.
func switchOf(value json.RawMessage) (s roster.Switch) {
	if json.Unmarshal(value, &s) != nil {
		return roster.Switch{}
	}
	return s
}

// switchEvents returns the events between two states of the last switch. Only its beginning and its
// result are events.
func switchEvents(before, now roster.Switch, source Source) []journal.Event {
	begun, done, failed := journal.SwitchoverBegun, journal.SwitchoverDone, journal.SwitchoverFailed
	if now.Failover {
		begun, done, failed = journal.FailoverBegun, journal.FailoverDone, journal.FailoverFailed
	}
	switch {
	case now.Step == "":
		return nil
	case now.ID != before.ID:
		e := beginning(now, source)
		e.Kind = begun
		return []journal.Event{e}
	case now.Step == roster.StepDone && before.Step != now.Step:
		what := now.To + isSource
		if now.From != "" {
			what += " in place of " + now.From
		}
		return []journal.Event{{Kind: done, What: what, Next: now.Error, Servers: []string{now.To, now.From}}}
	case now.Error != before.Error: // at once, because restoring the old state may take until a server answers
		what := nameOf(now) + route(now.From, now.To) + " was given up"
		if before.Step == roster.StepUndo {
			what = "the state before the " + nameOf(now) + " could not be restored"
		} else if now.To != "" && now.To == now.From {
			what = now.To + " was the source already, so the " + nameOf(now) + " has changed nothing"
		}
		return []journal.Event{{Kind: failed, What: what, Cause: now.Error, Servers: []string{now.From, now.To}}}
	}
	return nil
}

// beginning returns the event of a switch that begins, without its kind.
func beginning(s roster.Switch, source Source) journal.Event {
	address, v := source()
	from := cmp.Or(s.From, address)
	e := journal.Event{What: nameOf(s) + route(from, s.To), Servers: []string{from, s.To}}
	if len(s.Despite) > 0 {
		e.What += ", despite " + strings.Join(s.Despite, ", ")
	}
	switch {
	case s.Promoted:
		e.Cause = "another tool has promoted " + s.To
	case v.Writes.Stalled:
		e.Cause = v.Writes.Text
	case s.Automatic:
		e.Cause = "a majority of the nodes has lost the source"
		if ending := v.Writes.Ending; ending != "" {
			e.Cause += " (" + ending + ")"
		}
	}
	if s.Failover {
		e.Loss = v.Loss.Text
		if v.Loss.Except != "" {
			e.Loss += ", " + v.Loss.Except
		}
	}
	if s.Overrules(health.CrashedRelaxed) {
		e.Loss = verdict.MayLackRows(s.To)
		if v.Loss.Code == verdict.LossPossible {
			e.Loss += "; " + v.Loss.Text
		}
	}
	return e
}

// nameOf returns what sort of switch it is.
func nameOf(s roster.Switch) string {
	switch {
	case s.Promoted:
		return "change to a promoted server"
	case s.Failover && s.Automatic:
		return "automatic failover"
	case s.Force:
		return "forced failover"
	case s.Failover:
		return "manual failover"
	}
	return "switchover"
}

// route returns the servers of a switch, as far as they are known.
func route(from, to string) (text string) {
	if from != "" {
		text = " from " + from
	}
	if to != "" {
		text += " to " + to
	}
	return text
}
