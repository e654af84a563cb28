package switchover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// engine is the Rewinder of a member.
type engine struct{ *member }

// The points at which a rewind can be interrupted.
var rewindPoints = []string{"saved", "reversed", "before the reset", "without GTIDs", "reset"}

func (e engine) Judge(
	_ context.Context, s mysqlctl.Server, errant gtid.Set, _ []byte,
) (plan mysqlctl.RewindPlan, err error) {
	e.w.locked(func() {
		plan = mysqlctl.RewindPlan{Errant: errant, Keep: e.w.machine(s.Name).executed.Subtract(errant)}
		plan.Scanned, err = e.w.machine(s.Name).scanned, e.w.machine(s.Name).refusal
	})
	return plan, err
}

var errOtherGTIDs = &mysqlctl.RewindRefusal{Why: "its GTIDs have changed"}

func (e engine) Reverse(
	ctx context.Context, s mysqlctl.Server, p mysqlctl.RewindPlan, _ []byte, allowed func(context.Context) error,
) error {
	return e.session(ctx, s, allowed, rewindPoints[:2], func(m *machine) error {
		if !plus(m.executed, m.waiting).Equal(plus(p.Keep, p.Errant)) {
			return errOtherGTIDs
		}
		rewind, _ := e.w.records.Unfinished(s)
		if lost := p.Errant.Intersect(plus(e.w.confirmed, m.unaided)); rewind.Automatic && !lost.IsEmpty() {
			e.w.failed("kingbus rewinds the confirmed transactions %s of %s", lost, m.Name)
		}
		if e.w.settings.Values[fmt.Sprint(formats.RewindFilePrefix, rewind.ID)] == nil || !m.readOnly {
			e.w.failed("%s is rewound while it is writable, or before its transactions are saved", m.Name)
		}
		if rewind.Unseen && !e.w.archived.ContainsSet(p.Errant) {
			e.w.failed("%s is rewound after an unseen crash, and the archive lacks its transactions", m.Name)
		}
		m.torn, m.replica, m.replicating = true, false, false
		return nil
	})
}

func (e engine) Reset(
	ctx context.Context, s mysqlctl.Server, p mysqlctl.RewindPlan, allowed func(context.Context) error,
) error {
	return e.session(ctx, s, allowed, rewindPoints[2:], func(m *machine) error {
		if m.torn {
			m.executed = gtid.Set{}
		} else if !plus(m.executed, m.waiting).Equal(p.Keep) {
			return errOtherGTIDs
		}
		return nil
	}, func(m *machine) error {
		if m.torn {
			m.replaceBinlog(p.Keep)
			m.torn, m.unaided = false, gtid.Set{}
			uuid, _ := gtid.ParseUUID(m.UUID)
			m.last = p.Keep.Last(gtid.SID{UUID: uuid}).GNO // it uses the GTIDs again
		}
		return nil
	})
}

// session makes changes between points. They take effect even after the leadership has ended, unless the server has
// restarted, or a later session has begun.
func (e engine) session(
	ctx context.Context, s mysqlctl.Server, allowed func(context.Context) error, points []string,
	changes ...func(*machine) error,
) (err error) {
	w, m := e.w, e.w.machine(s.Name)
	var life, id int
	w.locked(func() {
		m.rewinder++
		life, id = m.life, m.rewinder
	})
	err = allowed(ctx)
	for i := 0; err == nil && i < len(points); i++ {
		w.locked(func() {
			if w.interrupt != nil {
				w.interrupt(points[i])
			} else if !w.calm && w.rng.IntN(8) == 0 {
				m.restart()
			}
		})
		w.pause(10*time.Millisecond, 100*time.Millisecond)
		e.awake()
		w.locked(func() {
			if !m.up || m.life != life || m.rewinder != id || m.cut[e.member] {
				err = errBroken
			} else if i < len(changes) {
				err = changes[i](m)
			}
		})
	}
	return err
}

// checkWhole fails the history if the data of a server do not match its GTIDs.
func (m *machine) checkWhole(action string) {
	if m.torn {
		m.w.failed("%s %s in the middle of a rewind", m.Name, action)
	}
}

const erCommandFailed = 1220

func fileName(index int) string { return fmt.Sprintf("binlog.%06d", index+1) }

// runRewind executes the statements around a rewind.
func (m *machine) runRewind(sql string) (done bool, columns []string, rows [][]string, err error) {
	if sql == "FLUSH ENGINE LOGS" {
		if m.waiting.IsEmpty() {
			m.flush()
		}
		return true, nil, nil, nil
	}
	var number, pos int
	_, other := fmt.Sscanf(sql, "SHOW BINLOG EVENTS IN 'binlog.%d' FROM %d LIMIT", &number, &pos)
	switch {
	case other == nil:
		last := shown(slices.Contains(m.stops, number-1), "Stop", "Xid")
		last = shown(slices.Contains(m.rotations, number-1), "Rotate", last)
		return true, make([]string, 6), [][]string{{"", "", last, "", "", ""}}, nil
	case sql == "SHOW BINARY LOGS" && !m.cloned:
		for i := range len(m.files) + 1 {
			rows = append(rows, []string{fileName(i), "1000"})
		}
		return true, []string{"Log_name", "File_size"}, rows[m.firstFile:], nil
	case strings.Contains(sql, " AS unrecovered "):
		if m.myISAM {
			rows = [][]string{{"d.m"}}
		}
		return true, []string{"unrecovered"}, rows, nil
	}
	if _, other := fmt.Sscanf(sql, "SHOW BINLOG EVENTS IN 'binlog.%d' LIMIT 3", &number); other != nil {
		return false, nil, nil, nil //nolint:nilerr // another statement
	}
	before := append([]gtid.Set{{}}, m.files...)
	if number > len(before) {
		return true, nil, nil, wire.Errorf(erCommandFailed, "Could not find target log")
	}
	return true, make([]string, 6), [][]string{{"", "", "Previous_gtids", "", "", before[number-1].String()}}, nil
}

func (m *member) former() roster.Former {
	var monitor *detect.Monitor
	m.w.locked(func() { monitor = m.monitor })
	return monitor.Former()
}

func (w *world) rejoinMode() string {
	mode, _ := w.rejoin.Load().(string)
	return mode
}

// setRejoin sets kingbus_rejoin, and accepts the exception of MariaDB.
func (w *world) setRejoin(ctx context.Context, mode string) {
	w.rejoin.Store(mode)
	var leader *member
	w.locked(func() { leader = w.leader })
	_ = leader.runner.fleet.Store.Accept(ctx, health.Findings{health.MariaRewind()}) // only the response can get lost
}
