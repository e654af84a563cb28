package routing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/meta"
)

type pausingPort struct{ paused bool }

func (p *pausingPort) Pause()     { p.paused = true }
func (p *pausingPort) Resume()    { p.paused = false }
func (*pausingPort) SealAll() int { return 0 }

func (*pausingPort) Await(context.Context, time.Duration) (none primaryproxy.Unfinished) { return none }

// TestDrainer lets requests arrive before and after the settings that they belong to.
func TestDrainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := func(revision, id uint64, step roster.Step) *roster.Roster {
			sw := roster.Switch{ID: id, Step: step, Failover: id == 3}
			values := roster.Change{roster.SwitchKey: roster.EncodeSwitch(sw)}
			return roster.Read(meta.Settings{Revision: revision, Values: values})
		}
		var port pausingPort
		d := NewDrainer(&port)
		ask := func(now *roster.Roster) { _, _ = d.Answer(t.Context(), DrainFor(now)) }
		later := func(now *roster.Roster) {
			time.Sleep(2 * drainLease)
			d.Follow(now)
		}
		for _, step := range []struct {
			what   string
			do     func(*roster.Roster)
			now    *roster.Roster
			paused bool
		}{
			{"an early request", ask, at(2, 1, roster.StepDrain), true},
			{"older settings", d.Follow, at(1, 1, roster.StepCheck), true},
			{"the cancellation", d.Follow, at(3, 1, roster.StepFailed), false},
			{"a late request", ask, at(2, 1, roster.StepDrain), false},
			{"the step without a request", d.Follow, at(5, 2, roster.StepDrain), true},
			{"the end of the lease", later, at(5, 2, roster.StepDrain), false},
			{"another setting", d.Follow, at(6, 2, roster.StepDrain), false},
			{"the request of a new leader", ask, at(6, 2, roster.StepDrain), true},
			{"a failover", d.Follow, at(7, 3, roster.StepCheck), false},
			{"a handover without a switchover", ask, at(9, 3, roster.StepDone), true},
			{"its settings", d.Follow, at(9, 3, roster.StepDone), true},
			{"the check of its second switchover", d.Follow, at(10, 4, roster.StepCheck), true},
			{"a check that outlasts the lease", later, at(10, 4, roster.StepCheck), false},
			{"the check of an ordinary switchover", d.Follow, at(12, 5, roster.StepCheck), false},
		} {
			step.do(step.now)
			if port.paused != step.paused {
				t.Fatalf("after %s, paused is %v", step.what, port.paused)
			}
		}
	})
}
