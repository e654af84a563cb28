package switchover

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/ddlwatch"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
)

// migrate lets the watch of the leader see DDL for as long as runs says so.
func (s *stopScene) migrate(runs func() bool) {
	var last ddlwatch.Migration
	s.r.cfg.DDL = func(context.Context) (ddlwatch.Migration, error) {
		if runs() {
			last = ddlwatch.Migration{At: time.Now(), Text: "CREATE TABLE for d.t"}
		}
		return last, nil
	}
}

// migrateFor begins a migration. Its result reports whether that has ended, and the source has been quiet since.
func (s *stopScene) migrateFor(length time.Duration) (ended func() bool) {
	end := time.Now().Add(length)
	s.migrate(func() bool { return time.Now().Before(end) })
	return func() bool { return time.Since(end) > quietTime-time.Second }
}

func newMigrationScene(t *testing.T) *stopScene {
	s := newStopScene(t)
	return s
}

// stays checks that a switchover fails in a step, without a change of the source, and offers its code.
func (s *stopScene) stays(step roster.Step, code string, want ...string) {
	s.t.Helper()
	sw := s.r.run(s.t, roster.Switch{To: "db2"})
	for _, text := range append(want, "`kingbus switchover db2 --despite "+code+"`") {
		if sw.Step != roster.StepFailed || sw.Took[len(sw.Took)-1].Step != step || !strings.Contains(sw.Error, text) {
			s.t.Errorf("got %+v, want %q", sw, text)
		}
	}
	if s.one.heard("SET PERSIST") || code == roster.MigrationCode && len(s.r.failed) > 0 {
		s.t.Errorf("the source has heard %q, and failovers avoid %v", s.one.said, s.r.failed)
	}
}

func (s *stopScene) switches(despite ...string) {
	s.t.Helper()
	if sw := s.r.run(s.t, roster.Switch{To: "db2", Despite: despite}); sw.Step != roster.StepDone {
		s.t.Errorf("got %+v", sw)
	}
}

func TestMigration(t *testing.T) {
	runBubble(t, "ends in time", func(t *testing.T) {
		s := newMigrationScene(t)
		ended := s.migrateFor(8 * time.Second)
		s.switches()
		if !ended() {
			t.Error("the switchover has not waited")
		}
	})
	runBubble(t, "all day", func(t *testing.T) {
		s := newMigrationScene(t)
		s.migrateFor(24 * time.Hour)
		s.stays(roster.StepCheck, roster.MigrationCode, "d.t")
		s.switches(roster.MigrationCode)
	})
	runBubble(t, "unknown", func(t *testing.T) {
		s := newMigrationScene(t)
		s.r.cfg.DDL = func(context.Context) (ddlwatch.Migration, error) {
			return ddlwatch.Migration{}, errors.New("EIO")
		}
		s.stays(roster.StepCheck, roster.MigrationCode, "unknown", "EIO")
		s.switches(roster.MigrationCode)
	})
	for looks, want := range []string{"not changed; try", "the ports have closed"} {
		runBubble(t, want, func(t *testing.T) {
			s := newMigrationScene(t)
			s.migrate(func() bool {
				if s.r.fleet.Now().Last().Step == roster.StepDrain {
					looks--
				}
				return looks < 0
			})
			s.stays(roster.StepDrain, roster.MigrationCode, want)
		})
	}
	runBubble(t, "first statement still runs", func(t *testing.T) {
		s := newMigrationScene(t)
		s.migrate(func() bool { return false })
		s.one.rows = func(sql string) [][]any {
			if strings.Contains(sql, "id AS running") && s.r.fleet.Now().Last().Step == roster.StepDrain {
				return [][]any{{"7", "app@web", "0", "ALTER TABLE t ADD c INT", "0", "0"}}
			}
			return nil
		}
		s.stays(roster.StepDrain, roster.MigrationCode, "connection 7")
	})
}

// TestOverdueCleanUp: a switchover waits for a clean-up before its drain, but leaves the refusal to the drain.
func TestOverdueCleanUp(t *testing.T) {
	for length, waits := range map[time.Duration]bool{6 * time.Second: true, 24 * time.Hour: false} {
		runBubble(t, length.String(), func(t *testing.T) {
			s, end := newMigrationScene(t), time.Now().Add(length)
			s.r.cfg.Overdue = func(context.Context) bool {
				if step := s.r.fleet.Now().Last().Step; step != roster.StepCheck {
					t.Errorf("applications wait for the step %s", step)
				}
				return time.Now().Before(end)
			}
			s.switches()
			if waited := !time.Now().Before(end); waited != waits {
				t.Errorf("the switchover has waited for the clean-up: %t", waited)
			}
		})
	}
}

// TestSuspectJustBefore: the watch has not read the DDL with own values when the check begins.
func TestSuspectJustBefore(t *testing.T) {
	runBubble(t, "own values", func(t *testing.T) {
		s := newMigrationScene(t)
		s.r.cfg.DDL = func(ctx context.Context) (ddlwatch.Migration, error) {
			return ddlwatch.Migration{}, s.r.fleet.Store.ChangeWrong(ctx,
				func(_ *roster.Roster, table distrust.Table, now time.Time) distrust.Table {
					return table.Suspect(distrust.Record{
						Reason: distrust.OwnValues, UUID: uuidTwo, Server: "db2", Since: now, Origin: "1",
						Scope: distrust.Scope{Tables: []string{"d.t"}},
					}, now)
				})
		}
		s.stays(roster.StepCheck, health.SuspectTables, "d.t")
	})
}

// TestHandOverAfterMigration: the last statement makes the replica suspect, and the watch reads it only in some step.
func TestHandOverAfterMigration(t *testing.T) {
	for _, step := range []roster.Step{roster.StepCheck, roster.StepDrain, roster.StepCatchUp} {
		for compared, want := range map[time.Duration]string{50 * time.Second: "db2", time.Hour: ""} {
			runBubble(t, compared.String()+" in "+string(step), func(t *testing.T) {
				s, began := newMigrationScene(t), time.Now()
				hostOf(s.r).link = func() fleet.Link { return fleet.Link{Followed: true} }
				store, lead := s.r.fleet.Store, s.leader
				s.r.cfg.DDL = func(ctx context.Context) (_ ddlwatch.Migration, err error) {
					if store.Now().Last().Step == step {
						x := distrust.Record{Reason: distrust.OwnValues, Origin: "1", Tables: []string{"d.t"}}
						err = store.Suspect(ctx, mysqlctl.Server{Name: "db2", UUID: uuidTwo}, x)
					}
					return ddlwatch.Migration{}, err
				}
				equal := func(_ *roster.Roster, table distrust.Table, now time.Time) distrust.Table {
					return table.End(func(distrust.Record) bool { return time.Since(began) > compared }, now)
				}
				s.leader = func() error { return errors.Join(store.ChangeWrong(t.Context(), equal), lead()) }
				got := s.stop("db1")
				waits := store.Now().Pause.Awaited("db1") != ""
				if got.To != want || got.CutOff || waits != (want == "") {
					t.Errorf("got %+v, and the pause %+v", got, store.Now().Pause)
				}
				if len(s.r.failed) > 0 {
					t.Errorf("failovers avoid %v after the comparison", s.r.failed)
				}
			})
		}
	}
}

// TestHandOverRepeats: a handover cuts off only what has outlasted its minute.
func TestHandOverRepeats(t *testing.T) {
	for length, cut := range map[time.Duration]bool{50 * time.Second: false, 24 * time.Hour: true} {
		for _, step := range []roster.Step{roster.StepCheck, roster.StepDrain} {
			runBubble(t, length.String()+" in "+string(step), func(t *testing.T) {
				s := newMigrationScene(t)
				hostOf(s.r).link = func() fleet.Link { return fleet.Link{Followed: true} }
				began := time.Now()
				s.r.cfg.DDL = func(context.Context) (last ddlwatch.Migration, _ error) {
					if time.Since(began) < length && s.r.fleet.Now().Last().Step == step {
						last = ddlwatch.Migration{At: time.Now(), Text: "DROP TABLE"}
					}
					return last, nil
				}
				got := s.stop("db1")
				if got.To != "db2" || got.CutOff != cut || cut && time.Since(began) < repeatTime-repeatEvery {
					t.Errorf("got %+v after %v", got, time.Since(began))
				}
			})
		}
	}
}
