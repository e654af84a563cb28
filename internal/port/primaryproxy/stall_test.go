package primaryproxy

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
)

// driver is how a client talks. committed is the index of the COMMIT in transaction.
type driver struct {
	setUp, transaction []string
	committed          int
}

// simulate lets a drain begin at a random moment of a TLS connection. Around that moment, the client or the source
// stalls once. It returns the index of the first statement of a transaction that has not got its response, and
// whether the connection was sealed. If not, the drain must have reported it.
func (d driver) simulate(t *testing.T, random *rand.Rand, s schedule, limit, stall time.Duration) (int, bool) {
	const tick = 500 * time.Microsecond
	k := overTLS(emptyCertificate)
	k.run(d.setUp...)
	within := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	began := k.now + 20*time.Millisecond + within(100*time.Millisecond)
	stalls, bySource := began-20*time.Millisecond+within(30*time.Millisecond), random.IntN(2) == 0
	at := func() drainTime { return drainTime{schedule: s, now: k.now, passed: k.now - began} }
	// pass lets time go by, and reports whether the connection goes on.
	pass := func(length time.Duration, source bool) bool {
		for end := k.now + length; k.now < end; k.now += tick {
			if source == bySource && k.now >= stalls {
				end, stall = end+stall, 0
			}
			if k.now >= began+limit || k.now >= began && k.dueInSilence(at()) {
				return false
			}
		}
		return true
	}
	for i := 0; ; i = (i + 1) % len(d.transaction) {
		request, pause := k.wrap(query(d.transaction[i])), time.Millisecond
		if i == 0 {
			pause *= 5
		}
		goesOn := pass(pause, false) && (k.now < began || !k.dueBefore(k.kindOf(request), at()))
		if goesOn {
			k.request(k.kindOf(request))
			k.endsAt = k.now
			goesOn = pass(tick, true)
		}
		if !goesOn {
			if i >= d.committed && k.now >= began+limit && (i > d.committed || k.waiting()) && !k.unsettled(at()) {
				t.Fatalf("%q is open at the deadline, but the drain does not say so", d.transaction[i])
			}
			return i, k.now < began+limit
		}
		k.response(k.wrap(okWith(0)), k.now)
	}
}

// TestStalls: no stall lets a drain seal a connection between a COMMIT and its clean-up.
func TestStalls(t *testing.T) {
	random, stop := rand.New(rand.NewPCG(1, 2)), 5*time.Second
	work := []string{manual, longInsert, "COMMIT", autocommit}
	for name, d := range map[string]driver{"Django": {[]string{manual, autocommit}, work, 2}, "JDBC": {nil, work, 2}} {
		for range 300 {
			stall := time.Duration(random.Int64N(int64(6 * time.Second)))
			for limit, s := range map[time.Duration]schedule{PauseTime: pauseSchedule, stop: stopSchedule(stop)} {
				if next, sealed := d.simulate(t, random, s, limit, stall); sealed && next > d.committed {
					t.Fatalf("%s: a drain of %v cuts off the clean-up after a stall of %v", name, limit, stall)
				}
			}
		}
	}
}

// TestLongPreparedRead: a statement without parameters can have the length of ROLLBACK, and run for hours.
func TestLongPreparedRead(t *testing.T) {
	k := overTLS(emptyCertificate)
	k.attributes, k.endsAt = true, k.now
	k.exchange(k.wrap(packet(0x17, 11)), nil)
	if !k.unsettled(drainTime{now: k.now}) || k.unsettled(drainTime{now: k.now + longestStall}) {
		t.Error("only a recent request may count as an open COMMIT")
	}
}

// TestKnex: Knex's "BEGIN;" has the length of COMMIT, but a drain must not prefer the inside of its transactions.
func TestKnex(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	work := []string{"BEGIN;", longInsert, longInsert, longInsert, "COMMIT;"}
	for range 300 {
		if next, _ := (driver{work, work, 4}).simulate(t, random, pauseSchedule, PauseTime, 0); next > 0 {
			t.Fatalf("the drain has cut a transaction before its statement %d", next)
		}
	}
}

// TestQueryAttributes: a query has attributes only if the source and the client have both set the capability.
func TestQueryAttributes(t *testing.T) {
	for _, offered := range []uint32{0, queryAttributes} {
		for _, asked := range []uint32{0, queryAttributes} {
			offer := binary.LittleEndian.AppendUint32(nil, offered|wire.ClientProtocol41|wire.ClientSecureConnection)
			payload := slices.Concat([]byte("\x0a8.4.0\x00\x07\x00\x00\x0012345678\x00"), offer[:2], []byte{45, 2, 0},
				offer[2:], make([]byte, 11), []byte("123456789012\x00"))
			k, login := &talk{}, sslRequest()
			k.response(append([]byte{byte(len(payload)), 0, 0, 0}, payload...), 0)
			login[packetHeader+3] |= byte(asked >> 24)
			k.noteLogin(login, overhead13)
			k.noteLogin(encrypted(emptyCertificate), overhead13)
			var attributes string
			if offered&asked != 0 {
				attributes = "\x00\x01"
			}
			kinds := map[string]kind{"BEGIN": begins, "COMMIT": ends, "COMMIT;": semicolon, manual: toggles}
			for text, want := range kinds {
				if got := k.kindOf(k.wrap(query(attributes + text))); got != want {
					t.Errorf("offered %x, asked %x: %s has the kind %d, want %d", offered, asked, text, got, want)
				}
			}
		}
	}
}

// TestJobWithoutAutocommit: only the first COMMIT of a job that leaves autocommit off looks like that of a stalled
// driver, even if its statements are as short as a clean-up.
func TestJobWithoutAutocommit(t *testing.T) {
	const shortUpdate, readWrite = "UPDATE jobs SET n = n + 1", "SET SESSION TRANSACTION READ WRITE"
	for _, c := range []struct {
		late    []string
		expects bool
	}{
		{nil, true},
		{[]string{"ROLLBACK"}, true},
		{[]string{"ROLLBACK", readWrite}, true},
		{[]string{readWrite}, true},
		{[]string{shortUpdate, "COMMIT"}, false},
		{[]string{longInsert, "COMMIT"}, false},
	} {
		k := overTLS(emptyCertificate)
		k.run(manual, autocommit, manual, shortUpdate, "COMMIT")
		k.now += 5 * time.Second
		k.run(c.late...)
		if got := k.expects(drainTime{now: k.now + time.Second}); got != c.expects {
			t.Errorf("after %q, the port expects a clean-up: %t", c.late, got)
		}
	}
}

// TestPiecesOfWork: at the usual gaps between web requests, a drain ends a connection in such a gap, or at the ping of
// its pool. It never cuts off a query, such as the one that follows a commit.
func TestPiecesOfWork(t *testing.T) {
	const read, ping = "SELECT n FROM stock WHERE id = 1 AND 'this read' <> 'a request that is short enough'", ""
	work := []string{read, "START TRANSACTION", longInsert, "COMMIT", read}
	random := rand.New(rand.NewPCG(1, 2))
	within := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	for name, tc := range map[string]struct {
		setUp, work []string
		age, gap    time.Duration // gap is the least silence between two pieces of work
	}{
		"a pool that notices a closed connection": {nil, work, time.Minute, workPause + 5*time.Millisecond},
		"a new connection of that pool":           {nil, work, 0, workPause + 5*time.Millisecond},
		"that pool after one ping":                {[]string{ping}, work, time.Minute, workPause + 5*time.Millisecond},
		"a busy pool that always checks":          {nil, append([]string{ping}, work...), time.Minute, 0},
	} {
		for i := range 600 {
			s, k := []schedule{pauseSchedule, stopSchedule(5 * time.Second)}[i%2], overTLS(emptyCertificate)
			k.now = tc.age
			k.run(tc.setUp...)
			began := k.now + within(300*time.Millisecond)
			at := func() drainTime { return drainTime{schedule: s, now: k.now, passed: k.now - began} }
			sealed := false
			for next := 0; !sealed; next = (next + 1) % len(tc.work) {
				pause, request := within(10*time.Millisecond), k.wrap(query(tc.work[next]))
				if next == 0 {
					pause = tc.gap + within(100*time.Millisecond)
				}
				for end := k.now + pause; k.now < end && !sealed; k.now += time.Millisecond {
					sealed = k.now >= began && k.dueInSilence(at())
				}
				refused := !sealed && k.now >= began && k.dueBefore(k.kindOf(request), at())
				if sealed = sealed || refused; sealed && next > 0 || refused && tc.work[next] != ping {
					t.Fatalf("%s: the drain has cut off %q after %v", name, tc.work[next], at().passed)
				}
				k.exchange(request, k.wrap(okWith(0)))
			}
			if at().passed > s.patience {
				t.Fatalf("%s: the drain has taken %v", name, at().passed)
			}
		}
	}
}
