package switchover

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/instancetest"
)

// past has the traits of a server that decide how it can rejoin.
type past struct {
	myISAM, filter, prepared, fewGrants, hidesEvents bool
	// table is the name and the engine of another table, or nil.
	table []string
	// logged are statements of one session among its errant transactions.
	logged []string
	// refusal and scanned are results of engine.Judge.
	refusal error
	scanned uint64
	// failsCopy lets each CLONE fail. copies counts them, and cloning is set during one.
	failsCopy, cloning bool
	copies             int
	// accounts adds accounts, plugins and clients; may be nil.
	accounts func(*instancetest.Server)
}

func (p past) applyTo(s *instancetest.Server) {
	if p.accounts != nil {
		p.accounts(s)
	}
	if !p.fewGrants {
		s.Grants += ", SELECT, INSERT, UPDATE, DELETE, BINLOG_ADMIN, XA_RECOVER_ADMIN"
	}
	if p.hidesEvents {
		s.Grants = strings.Replace(s.Grants, ", EVENT", "", 1)
	}
	if p.filter {
		s.DoDB, s.Uptime = "shop", 0
	}
}

// queryEvent returns a statement of the session 1.
func queryEvent(text string) []byte {
	const fixed = 14 // with an empty name of the database
	event := append(make([]byte, binlog.HeaderSize+fixed), text...)
	binlog.Header{Type: binlog.TypeQuery, Length: uint32(len(event))}.Put(event)
	event[binlog.HeaderSize] = 1
	return event
}

// vault is the rejoin.Archive of all members.
type vault struct{ w *world }

func (v vault) Ready() (err error) {
	v.w.locked(func() {
		if v.w.noArchive {
			err = errors.New("the archive is down")
		}
	})
	return err
}

func (v vault) Save(_ context.Context, write func(io.Writer) error) (string, error) {
	if err := v.Ready(); err != nil {
		return "", err
	}
	if err := write(io.Discard); err != nil {
		return "", err
	}
	v.w.locked(func() { v.w.archived = plus(v.w.archived, v.w.copiedOut) })
	return "errant/object", nil
}

func (vault) Load(_ context.Context, object string, to io.Writer) error {
	_, err := io.WriteString(to, object)
	return err
}

func (v vault) HasTestedBackup() (tested bool) {
	v.w.locked(func() { tested = v.w.tested })
	return tested
}

// copyTime is how long a CLONE takes. It must outlast the 15 s that a former leader may need to notice an election.
const copyTime = 25 * time.Second

// runCopy executes the statements around a rebuild.
func (m *machine) runCopy(sql string) (done bool, columns []string, rows [][]string) {
	when := func(there bool, row ...string) (bool, []string, [][]string) {
		if there {
			rows = [][]string{row}
		}
		return true, make([]string, len(row)), rows
	}
	switch has := func(text string) bool { return strings.Contains(sql, text) }; {
	case has(" AS cloning "):
		return when(m.cloning, "1")
	case has(" AS object ") && m.table != nil:
		return when(true, m.table...)
	case has(" AS object "):
		return when(false, "", "")
	case has("XA RECOVER"):
		return when(m.prepared, "1", "1", "0", "0x61")
	case has("AS stopping"), has(" AS erased "):
		return when(false, "")
	case has("AS logins"):
		return true, []string{"logins"}, [][]string{{"0"}}
	case has("SET GLOBAL clone_valid_donor_list"), sql == "SET GLOBAL super_read_only = OFF":
	case has("CLONE INSTANCE FROM"):
		m.clone()
	default:
		return false, nil, nil
	}
	return true, nil, nil
}

func (m *machine) clone() {
	w := m.w
	if errant := m.executed.Subtract(w.stored); m.cloning || !w.archived.ContainsSet(errant) {
		w.failed("%s gets two copies at once, or the archive lacks its transactions %s", m.Name, errant)
	}
	m.cloning, m.torn = true, true
	m.copies++
	w.group.Go(func() {
		w.sleep(copyTime)
		w.locked(func() {
			m.cloning = false
			if !m.failsCopy {
				uuid, _ := gtid.ParseUUID(m.UUID)
				m.replaceBinlog(w.stored)
				m.torn, m.last = false, w.stored.Last(gtid.SID{UUID: uuid}).GNO
				m.copied()
				m.restart()
			}
		})
	})
}

var errCascade = &mysqlctl.RewindRefusal{Why: "a foreign key has cascaded", Rebuildable: true}

// TestModelRebuild has former sources whose rewind is refused. Each scene that does not heal has a guard as its only
// obstacle.
func TestModelRebuild(t *testing.T) {
	longModel(t)
	inCalmWorld(t, false, func(w *world, ctx context.Context) {
		w.locked(func() { w.machines[0].quiet = true })
		w.finish(ctx, roster.Switch{To: "db2", Seconds: 10})
		scenes := []func(context.Context, *machine){w.onlyTwoServers, w.failoverDuringCopy, w.failedCopies,
			w.laggingDonor, w.passingObstacle, w.droppedTable}
		for _, c := range []struct {
			past
			why string
		}{
			{past{scanned: 1 << 30}, ""},
			{past{refusal: &mysqlctl.RewindRefusal{Why: "it has DDL"}}, "it needs a rebuild: it has DDL"},
			{past{refusal: errCascade, logged: []string{"BEGIN", "BEGIN"}}, "one session has committed several"},
			{past{refusal: errCascade, logged: []string{"DROP TABLE t"}}, "a statement of the type DROP"},
			{past{refusal: errCascade, prepared: true}, "a prepared XA transaction"},
			{past{refusal: errCascade, fewGrants: true}, "lacks SELECT"},
			{past{refusal: errCascade, hidesEvents: true}, "lacks EVENT"},
			{past{refusal: errCascade, table: []string{"table d.own", "InnoDB"}}, "lacks its table d.own"},
			{past{refusal: errCascade, table: []string{"table d.m", "MEMORY"}}, "no rows of the MEMORY table d.m"},
			{past{refusal: errCascade, filter: true}, "may have a binlog filter"},
		} {
			scenes = append(scenes, func(ctx context.Context, old *machine) {
				w.returnWith(old, c.past)
				if c.why == "" {
					w.rebuiltOnce(old)
				} else {
					w.left(ctx, old, c.why)
				}
			})
		}
		w.playRejoins(ctx, variable.RejoinRebuild, scenes)
	})
}

// returnWith crashes the source, and starts it after the failover.
func (w *world) returnWith(old *machine, p past) {
	w.lose(old, verdict.EndCrash)
	w.locked(func() {
		old.past = p
		old.start()
	})
}

func (w *world) rebuiltOnce(old *machine) {
	w.rejoined(old)
	w.until("the rebuild ends after one copy", func() bool {
		return w.records.Barred(old.Server) == nil && old.copies == 1
	})
}

// onlyTwoServers: the rebuild waits for a donor without doubts, for the archive, and for a tested backup.
func (w *world) onlyTwoServers(ctx context.Context, old *machine) {
	w.locked(func() { w.noArchive = true })
	w.returnWith(old, past{refusal: errCascade})
	w.left(ctx, old, "must first save its errant transactions")
	var source string
	w.locked(func() {
		source, w.noArchive = followedIn(w.settings).Server, false
		for _, m := range w.machines {
			if m != old && m.Name != source {
				m.crash()
			}
		}
	})
	w.left(ctx, old, "neither a tested backup nor a third server")
	m := w.leading().parts()
	w.expect(m.Put(ctx, roster.UnverifiedPrefix+source, meta.Encode("why")) == nil, "the donor has no doubt")
	w.locked(func() { w.tested = true })
	w.left(ctx, old, "which are suspect at "+source)
	w.expect(m.Put(ctx, roster.UnverifiedPrefix+source, nil) == nil, "the donor keeps its doubt")
	w.rebuiltOnce(old)
	w.locked(func() { w.tested = false })
	var file strings.Builder
	err := m.WriteRemoved(ctx, 1, &file)
	w.expect(err == nil && file.String() == "errant/object", "the removed transactions are %q: %v", &file, err)
}

// failoverDuringCopy: neither a new leader nor a failover waits for the copy, or begins another one.
func (w *world) failoverDuringCopy(ctx context.Context, old *machine) {
	w.returnWith(old, past{refusal: errCascade})
	w.until("the copy begins", func() bool { return old.cloning })
	w.elect(w.others()[0])
	time.Sleep(time.Second)
	w.awaitOneLeader()
	w.locked(func() { w.machine(followedIn(w.settings).Server).crash() })
	sw := w.finish(ctx, roster.Switch{Failover: true, Seconds: 60})
	w.until("the failover ends during the copy", func() bool { return sw.Step == roster.StepDone && old.cloning })
	w.rebuiltOnce(old)
}

// laggingDonor: a copy that is older than the server would not end the rebuild, so it would be repeated.
func (w *world) laggingDonor(ctx context.Context, old *machine) {
	var donor *machine
	w.locked(func() {
		donor = w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m != old })]
		donor.lags = true
	})
	w.until("the replica lags", func() bool { return !donor.executed.ContainsSet(old.executed) })
	w.returnWith(old, past{refusal: errCascade})
	w.left(ctx, old, "has not applied")
	w.locked(func() { donor.lags = false })
	w.rebuiltOnce(old)
}

// passingObstacle: a short obstacle between two copies does not leave the server without data.
func (w *world) passingObstacle(_ context.Context, old *machine) {
	w.returnWith(old, past{refusal: errCascade, failsCopy: true})
	w.until("the copy begins", func() bool { return old.cloning })
	w.locked(func() { old.fewGrants = true })
	time.Sleep(copyTime + 5*time.Second)
	w.locked(func() { old.fewGrants, old.failsCopy, old.copies = false, false, 0 })
	w.rebuiltOnce(old)
}

// failedCopies: the leader gives up, and the server stays barred until an operator has rebuilt it.
func (w *world) failedCopies(ctx context.Context, old *machine) {
	w.returnWith(old, past{refusal: errCascade, failsCopy: true})
	time.Sleep(4 * copyTime)
	w.left(ctx, old, "3 copies have failed")
	w.locked(func() {
		old.failsCopy = false
		old.clone()
	})
	time.Sleep(copyTime + decideTime)
	err := w.leading().parts().Attach(ctx, old.Name)
	w.expect(err == nil, "after an operator's rebuild: %v", err)
}

// droppedTable: the donor lacks a table of the former source, until the new source's binlog explains that.
func (w *world) droppedTable(ctx context.Context, old *machine) {
	w.returnWith(old, past{refusal: errCascade, table: []string{"table d.import", "InnoDB"}})
	w.left(ctx, old, "lacks its table d.import")
	w.locked(func() {
		source := w.machine(followedIn(w.settings).Server)
		drop := source.next()
		source.executed = plus(source.executed, drop)
		w.store(drop, "DROP TABLE `d`.`import` /* generated by server */")
	})
	w.rebuiltOnce(old)
}
