package operations

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"kingbus/test/kit/wait"
)

// The promise of docs/guarantees.md, and the limits at which a case fails. The limits allow for a busy machine. The
// table marks a case between the two as late.
const (
	promisedPause, pauseLimit = 30 * time.Second, 60 * time.Second
	promisedAlert, alertLimit = 90 * time.Second, 120 * time.Second
)

// single is a case: one fault at one role.
type single struct {
	hazard
	at role
}

func (s single) String() string { return fmt.Sprintf("%s: %s", s.at, s.name) }

// outcome is what applications and operators have seen of a case.
type outcome struct {
	single

	// These fields are about the time until the repair.
	began    time.Time
	lasted   time.Duration
	pause    time.Duration // the longest wait of a writer for a commit
	stuck    error         // the writers that did not get on at the end
	admitted bool          // beyond the promised pause, the status has not said that applications can write
	deposed  bool          // another node has become the leader
	replaced bool          // another server has become the source
	moves    int           // how often a leader has begun a new term
	failures []error       // of the writers
	alerts   []alert

	command  string // what an operator had to run after the repair
	finished bool   // the cluster is healthy again, and both servers have each confirmed commit
}

// page returns the time from the fault to the first critical alert.
func (o *outcome) page() (after time.Duration, fired bool) {
	i := slices.IndexFunc(o.alerts, func(a alert) bool { return a.critical })
	if i < 0 {
		return 0, false
	}
	return o.alerts[i].at.Sub(o.began), true
}

func (o *outcome) mustHandOver() bool { return o.deposes && o.at == leader && !o.deposed }

// judge is the oracle. It returns each way in which the outcome breaks the promise.
func (o *outcome) judge() error {
	after, paged := o.page()
	var outage error
	if o.pause > pauseLimit || o.stuck != nil && o.pause > promisedPause {
		outage = errors.Join(
			wait.That(o.at == o.pages, "writes must go on, but a writer has waited for %s", seconds(o.pause)),
			wait.That(o.admitted, "during the outage, the status says that applications can write"),
			wait.That(paged && after <= alertLimit, "no critical alert has announced the outage in time"),
		)
	}
	if outage != nil {
		outage = errors.Join(outage, o.stuck)
	}
	if o.harmless {
		outage = errors.Join(outage, errors.Join(o.failures...), wait.That(!o.replaced, "the source was replaced"),
			wait.That(o.moves <= mostMoves, "the leader has changed %d times", o.moves))
	}
	return errors.Join(outage,
		wait.That(!paged || after > 0 && o.at != nobody, "a healthy cluster has raised a critical alert"),
		wait.That(!o.neverReadOnly || !errors.Is(errors.Join(o.failures...), errClosed),
			"a writer has got error 1290"),
		wait.That(!o.mustHandOver(), "the slow node still leads"),
		wait.That(o.command == "" || o.replaced || !slices.Contains(anyNode, o.at), "a node's fault needs a command"),
		wait.That(o.finished, "the case has not ended with a healthy cluster that has each confirmed commit"),
	)
}

var errClosed = &mysql.MySQLError{Number: errReadOnly}

const tableHead = `| fault | role | pause | writes during the fault | healed after the repair | alerts | result |
| --- | --- | --- | --- | --- | --- | --- |`

// row returns a row of the table. Warnings are in brackets.
func (o *outcome) row() string {
	pause, writes, healed, result := seconds(o.pause), "yes", "yes", "ok"
	if o.stuck != nil {
		pause, writes = "over "+pause, "no"
	}
	if o.replaced {
		writes += ", new source"
	}
	if o.deposed {
		writes += ", new leader"
	}
	if o.harmless {
		writes += fmt.Sprintf(", %d moves, %d errors", o.moves, len(o.failures))
	}
	if !o.finished {
		healed = "no"
	} else if o.command != "" {
		healed = "by `" + o.command + "`"
	}
	var alerts []string
	for _, a := range o.alerts {
		text := strings.TrimPrefix(a.name, "Kingbus") + " at " + seconds(a.at.Sub(o.began))
		if !a.critical {
			text = "(" + text + ")"
		}
		alerts = append(alerts, text)
	}
	if alerts == nil {
		alerts = []string{"none in " + seconds(o.lasted)}
	}
	after, paged := o.page()
	if o.judge() != nil {
		result = "FAILED"
	} else if o.pause > promisedPause && (!paged || after > promisedAlert) {
		result = "late"
	}
	cells := []string{o.name, string(o.at), pause, writes, healed, list(alerts), result}
	return "| " + strings.Join(cells, " | ") + " |"
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.0f s", d.Seconds()) }

// TestOracle changes one fact of an announced outage at a time.
func TestOracle(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*outcome)
		passes bool
	}{
		"announced":          {func(*outcome) {}, true},
		"short and silent":   {func(o *outcome) { o.pause, o.admitted, o.alerts = time.Second, false, nil }, true},
		"only a warning":     {func(o *outcome) { o.alerts[0].critical = false }, false},
		"late alert":         {func(o *outcome) { o.alerts[0].at = o.began.Add(time.Hour) }, false},
		"alert before":       {func(o *outcome) { o.alerts[0].at = o.began.Add(-time.Second) }, false},
		"alert for no fault": {func(o *outcome) { o.at, o.pause = nobody, 0 }, false},
		"wrong status":       {func(o *outcome) { o.admitted = false }, false},
		"outage by a node":   {func(o *outcome) { o.at = follower }, false},
		"command for a node": {func(o *outcome) { o.at, o.pause, o.command = follower, 0, "server rejoin" }, false},
		"slow leader stays":  {func(o *outcome) { o.at, o.pause, o.deposes = leader, 0, true }, false},
		"busy, two moves":    {func(o *outcome) { o.harmless, o.moves = true, 2 }, true},
		"busy, three moves":  {func(o *outcome) { o.harmless, o.moves = true, 3 }, false},
		"busy, failover":     {func(o *outcome) { o.harmless, o.replaced = true, true }, false},
		"busy, lost session": {func(o *outcome) { o.harmless, o.failures = true, []error{io.EOF} }, false},
		"error 1290":         {func(o *outcome) { o.neverReadOnly, o.failures = true, []error{errClosed} }, false},
		"no recovery":        {func(o *outcome) { o.finished = false }, false},
	} {
		o := &outcome{single: single{hazard{pages: source}, source}, pause: time.Hour, admitted: true, finished: true}
		o.alerts = []alert{{critical: true, at: o.began.Add(time.Minute)}}
		c.change(o)
		if err := o.judge(); (err == nil) != c.passes {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
