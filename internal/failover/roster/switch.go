package roster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/raftlog/meta"
)

// Step is the current step of a switch, or its last one.
type Step string

// The steps, in their order. A failure before the new server is promoted puts everything back.
const (
	// StepCheck checks that the new server can replace the source. A failover also chooses the
	// server here.
	StepCheck Step = "check"
	// StepDrain lets the statements at the ports finish, while new connections wait. Only a switchover has this
	// step, and only from data format 10 on.
	StepDrain Step = "drain"
	// StepFence makes the source read-only. A failover ends the link to the source instead, so that
	// kingbus sends it no more acknowledgements.
	StepFence Step = "fence"
	// StepCatchUp waits until kingbus and the new server have all transactions.
	StepCatchUp Step = "catch up"
	// StepPromote makes the new server writable.
	StepPromote Step = "promote"
	// StepFollow makes kingbus follow the new server.
	StepFollow Step = "follow"
	// StepAttach makes the old source a replica of kingbus.
	StepAttach Step = "attach"
	// StepUndo restores the old state after a failure.
	StepUndo Step = "undo"
	// StepDone and StepFailed are the final steps.
	StepDone   Step = "done"
	StepFailed Step = "failed"
)

// Switch is one move of the source's role to another server.
type Switch struct {
	ID uint64 `json:"id,string"` // a random number
	// Failover reports that the old source does not answer. Automatic reports that kingbus itself
	// began the failover.
	Failover  bool `json:"failover,omitempty"`
	Automatic bool `json:"automatic,omitempty"`
	// Force allows a failover although the old source answers.
	Force bool `json:"force,omitempty"`
	// Despite has the codes of the refusals that the operator has overruled.
	Despite []string `json:"despite,omitempty"`
	// Promoted reports that another tool has already promoted the new server. kingbus then only
	// follows it.
	Promoted bool `json:"promoted,omitempty"`
	// LockOut allows a new source at which some accounts cannot log in.
	LockOut bool `json:"lock_out,omitempty"`
	// Older allows a new source with an older version, to downgrade after an upgrade.
	Older bool `json:"older,omitempty"`
	// To is the server that becomes the source. It is empty until a failover has chosen one.
	To string `json:"to"`
	// From is the previous source. It is empty until that is known.
	From string `json:"from,omitempty"`
	Step Step   `json:"step"`
	// Executed are the transactions that the new server must have: those of the old source after it
	// became read-only or, in a failover, those that kingbus has.
	Executed string `json:"executed,omitempty"`
	// SemiSync reports that the old source waited for semi-sync replicas. The new source must do
	// the same.
	SemiSync bool `json:"semi_sync,omitempty"`
	// Started is when the leader had finished StepCheck, by the leader's clock. The time of StepDrain is added.
	Started time.Time `json:"started"`
	// Seconds limits the time of all steps before StepPromote together.
	Seconds float64 `json:"seconds"`
	// Error is why the switchover failed, or what remains to be done after it.
	Error string `json:"error,omitempty"`
	// AwaitsCopy means that Error only says that the old source needs a copy, which the leader makes.
	AwaitsCopy bool `json:"awaits_copy,omitempty"`
	// Took lists the finished steps and their times.
	Took []StepTime `json:"took,omitempty"`
	// Warnings are what may not work after the switchover. Only the response to its request has
	// them.
	Warnings []string `json:"warnings,omitempty"`

	// Stopped means that the applier of the new server was stopped in StepCheck, and must stay so.
	Stopped bool `json:"-"`
	// Advances means that the backlog of the new server has fallen by a quarter, and still falls. OnlyLate means
	// that StepCheck ran out of time then. The next attempt does not avoid such a server.
	Advances, OnlyLate bool `json:"-"`
	// FirstAttempt means that this node has led since before the step was stored, and has not tried the step yet.
	FirstAttempt bool `json:"-"`
	// AwaitsReturn means that an automatic failover must not take a suspect replica yet.
	AwaitsReturn bool `json:"-"`
	// Drains means that StepDrain follows StepCheck.
	Drains bool `json:"-"`
	// Former is what StepCheck has found out about the old source, or nil.
	Former *Former `json:"-"`
}

// StepTime is the time that a step took.
type StepTime struct {
	Step    Step    `json:"step"`
	Seconds float64 `json:"seconds"`
}

// Ended reports whether the switch is finished.
func (s *Switch) Ended() bool { return s.Step == StepDone || s.Step == StepFailed }

// Unfollowed reports whether the switch has ended with a new source that kingbus could not follow in time.
func (s *Switch) Unfollowed() bool {
	return s.Step == StepDone && s.Error != "" && len(s.Took) > 0 && s.Took[len(s.Took)-1].Step == StepFollow
}

// Lost reports whether the switch waits for a source that may never answer again. A failover may
// begin then.
func (s *Switch) Lost() bool { return s.Step == StepDrain || s.Step == StepUndo && !s.Failover }

// Tentative reports whether the switch has changed no server yet, so that it can end without StepUndo.
func (s *Switch) Tentative() bool { return s.Step == StepCheck || s.Step == StepDrain }

// yieldsTo reports whether the switch is an automatic failover before its fence, and want has terms of its own.
func (s *Switch) yieldsTo(want Switch) bool {
	return s.Automatic && s.Failover && s.Step == StepCheck && want.Failover &&
		(want.To != "" || len(want.Despite) > 0)
}

// Fenced reports whether no server accepts writes.
func (s *Switch) Fenced() bool {
	switch s.Step {
	case StepFence, StepCatchUp, StepPromote, StepFollow, StepUndo:
		return true
	}
	return false
}

// Deadline returns when the switch gives up, unless the new server is already promoted. If the
// start was saved by a leader whose clock is ahead, the time counts from now.
func (s *Switch) Deadline(now time.Time) time.Time {
	if now.After(s.Started) {
		now = s.Started
	}
	return now.Add(time.Duration(s.Seconds * float64(time.Second)))
}

// maxError is how many bytes of an error the settings of the cluster keep.
const maxError = 4096

// ErrAgain marks the error of a step whose result is not known yet. The step must be repeated.
var ErrAgain = errors.New("trying again")

// Next returns the switch as it continues after the current step has ended with err.
func (s Switch) Next(err error, took time.Duration) Switch {
	if errors.Is(err, ErrAgain) {
		return s
	}
	s.Took = append(s.Took[:len(s.Took):len(s.Took)], StepTime{s.Step, took.Seconds()})
	switch {
	case err == nil && s.Promoted && s.Step == StepCheck:
		s.Step = StepFollow
	case err == nil && s.Promoted && s.Step == StepFollow:
		s.Step = StepDone
	case err == nil && s.Drains && s.Step == StepCheck:
		s.Step = StepDrain
	case err == nil:
		s.Step = map[Step]Step{
			StepCheck: StepFence, StepFence: StepCatchUp, StepCatchUp: StepPromote, StepPromote: StepFollow,
			StepFollow: StepAttach, StepAttach: StepDone, StepUndo: StepFailed, StepDrain: StepFence,
		}[s.Step]
	case s.Tentative():
		s.Step, s.Error = StepFailed, err.Error()
	case s.Step == StepFence, s.Step == StepCatchUp, s.Step == StepPromote:
		s.Step, s.Error = StepUndo, fmt.Sprintf("%s: %v", s.Step, err)
	case s.Step == StepFollow, s.Step == StepAttach: // the new source accepts writes
		s.Step, s.Error = StepDone, err.Error()
	case s.Step == StepUndo:
		s.Step, s.Error = StepFailed, fmt.Sprintf("%s; the previous state could not be restored: %v", s.Error, err)
	}
	s.Error = strings.ReplaceAll(s.Error, "\n", "; ") // of joined errors
	if len(s.Error) > maxError {                      // it may list many transactions
		s.Error = strings.ToValidUTF8(s.Error[:maxError], "") + "…"
	}
	return s
}

// Begin begins a switch. want gives the fields that an operator decides. If the same
// switch is already in progress, Start returns that one.
func (s *Store) Begin(ctx context.Context, want Switch, now time.Time) (started Switch, err error) {
	var b [8]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	fresh := Switch{
		ID: binary.LittleEndian.Uint64(b[:]), To: want.To, Failover: want.Failover, Automatic: want.Automatic,
		Promoted: want.Promoted, LockOut: want.LockOut, Older: want.Older, Force: want.Force,
		Step: StepCheck, Started: now.UTC(), Seconds: want.Seconds, Despite: sortedCodes(want.Despite),
	}
	if want.Automatic {
		ctx = meta.Automatic(ctx)
	}
	err = s.Update(ctx, func(now *Roster) (Change, error) {
		_, err := now.Servers()
		if err == nil && (want.To != "" || !want.Failover) {
			_, err = now.Server(want.To)
		}
		if err = cmp.Or(err, now.Maintenance().Admits(want)); err != nil {
			return nil, err
		}
		last, err := now.Switch()
		switch {
		case err != nil:
			return nil, err
		case last != nil && want.Failover && last.Lost():
		case last != nil && last.yieldsTo(want):
		case last != nil && !last.Ended() && len(want.Despite) > 0 && !slices.Equal(last.Despite, fresh.Despite):
			return nil, ErrBusy
		case last != nil && !last.Ended() && (last.To == want.To || want.To == "") && last.Failover == want.Failover:
			started = *last
			return nil, nil
		case last != nil && !last.Ended():
			return nil, ErrBusy
		}
		started = fresh
		values := Change{SwitchKey: EncodeSwitch(fresh)}
		fresh.putTerms(values)
		fresh.carryCount(now, values)
		if fresh.Force {
			values[forcedKey] = meta.Encode(fresh.ID)
		}
		if last != nil && !last.Ended() { // it is given up
			fenceLater(values, last)
		}
		return values, nil
	})
	return started, err
}

// Save replaces a switch by its next state. It changes nothing if the switch was changed in the
// meantime, for example by another leader.
func (s *Store) Save(ctx context.Context, was Step, next Switch) error {
	ctx = meta.Automatic(ctx) // a switch that has begun must end
	return s.Update(ctx, func(now *Roster) (Change, error) {
		last, err := now.Switch()
		if err != nil || last == nil || last.ID != next.ID || last.Step != was {
			return nil, err
		}
		values := Change{SwitchKey: EncodeSwitch(next)}
		next.putTerms(values)
		next.putFormer(now, values)
		if next.Step == StepFollow && now.Of(next.To).Interrupted {
			values[InterruptedPrefix+next.To] = nil
		}
		if next.Ended() {
			fenceLater(values, &next)
		}
		return values, nil
	})
}

// fenceLater adds to a change of the settings which server must become read-only once it answers.
// The next switch may begin before that.
func fenceLater(values Change, s *Switch) {
	if s.Step == StepDone {
		values[FencePrefix+s.To] = nil // it is the source
	}
	if name := s.unfenced(); name != "" {
		values[FencePrefix+name] = meta.Encode(true)
	}
}

// MarkFenced notes that a server is read-only now. It changes nothing if the settings have another
// revision than when the leader decided.
func (s *Store) MarkFenced(ctx context.Context, name string, revision uint64) error {
	err := s.settings.ChangeSettings(ctx, revision, Change{FencePrefix + name: nil})
	if errors.Is(err, meta.ErrChanged) {
		return nil // the leader looks at them again
	}
	return err
}

// unfenced returns the server that may accept writes in addition to the source, if the switch ends
// or is cancelled in this state. It returns "" if there is none.
func (s *Switch) unfenced() string {
	switch {
	case s.Step == StepDone && s.Failover && s.Error != "":
		return s.From // it was cut off, and may still run
	case s.Step == StepFailed && len(s.Took) > 1 && s.Took[len(s.Took)-1].Step != StepDrain, s.Step == StepUndo:
		return s.To // the answer to its promotion may have been lost
	}
	return ""
}

// Current returns an error if the settings have another switch, or if the switch is in another step.
func (s *Switch) Current(now *Roster) error {
	last, err := now.Switch()
	if err == nil && (last == nil || last.ID != s.ID || last.Step != s.Step) {
		err = ErrChanged
	}
	return err
}

// NeedsSource reports whether the switch depends on the source that kingbus follows. A switch that
// restores the old state does not, because this may take until the old source answers.
func (s *Switch) NeedsSource() bool { return s.Fenced() && s.Step != StepUndo }

// The usual time limits for the steps before the new server is promoted.
const (
	FailoverTime   = time.Minute
	SwitchoverTime = 10 * time.Second
)

// Conditional begins each warning of a dry run that says what would refuse or cancel the switchover.
const Conditional = "the switchover is "
