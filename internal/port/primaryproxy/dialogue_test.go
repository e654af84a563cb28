package primaryproxy

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
)

// talk feeds a dialogue. Its clock stands still, except in pause.
type talk struct {
	dialogue
	now time.Duration
}

// overTLS returns a talk after a login with TLS 1.3. certificate is the content of the client's first encrypted record.
func overTLS(certificate int) *talk {
	k := &talk{now: time.Minute}
	k.noteLogin(sslRequest(), overhead13)
	k.noteLogin(encrypted(certificate), overhead13)
	return k
}

// emptyCertificate is the length of a Certificate message in a record of its own.
const emptyCertificate = 8

func encrypted(content int) []byte { return record(dataRecord, content+overhead13) }

func query(text string) []byte { return packet(3, 1+len(text)) }

func okWith(status uint16) []byte {
	ok := packet(okPacket, 7)
	ok[packetHeader+3] = byte(status)
	return ok
}

// wrap returns packets as they travel.
func (k *talk) wrap(packets []byte) []byte {
	if k.compressed {
		n := len(packets)
		packets = append([]byte{byte(n), byte(n >> 8), 0, 0, 0, 0, 0}, packets...)
	}
	if k.overhead > 0 {
		return encrypted(len(packets))
	}
	return packets
}

func (k *talk) exchange(request, response []byte) {
	k.request(k.kindOf(request))
	if response != nil {
		k.response(response, k.now)
	}
}

// run passes statements that get a bare OK.
func (k *talk) run(statements ...string) {
	for _, text := range statements {
		k.exchange(k.wrap(query(text)), k.wrap(okWith(0)))
	}
}

// patience returns how long the switchover that begins now waits for a silent connection without its patience
// and its search.
func (k *talk) patience() (passed time.Duration) {
	s := pauseSchedule
	for s.patience, s.search = 0, 0; passed < PauseTime; passed += 10 * time.Millisecond {
		if k.dueInSilence(drainTime{schedule: s, now: k.now + passed, passed: passed}) {
			break
		}
	}
	return passed
}

// passes reports whether a request passes when the grace of a switchover has ended.
func (k *talk) passes(request []byte) bool {
	return !k.dueBefore(k.kindOf(request), drainTime{schedule: pauseSchedule, now: k.now, passed: pauseSchedule.grace})
}

const (
	longInsert         = "INSERT INTO payments (worker, n, part) VALUES (1000000, 2000000, 3000000)"
	manual, autocommit = "SET autocommit=0", "SET autocommit=1"
)

// TestRecordedDrivers has the lengths of real drivers with TLS 1.3 at MySQL 8.4: for each turn, the contents of the
// client's records, and last that of the response.
func TestRecordedDrivers(t *testing.T) {
	type turns [][]int
	const closeSize = 9
	for name, c := range map[string]struct {
		certificate               int
		setUp, work, commit, tidy turns
	}{
		"Django with mysqlclient": {
			8, turns{{22, 111}, {21, 30}, {21, 29}, {311, 464}, {59, 11}},
			turns{{21, 30}, {62, 13}, {62, 13}}, turns{{11, 11}}, turns{{21, 29}},
		},
		"HikariCP with Connector/J": {
			24, turns{{921, 1088}, {55, 11}, {39, 11}, {61, 79}, {21, 11}, {61, 93}},
			turns{{39, 11}, {78, 13}, {78, 13}}, turns{{29, 11}}, turns{{39, 11}},
		},
		"HikariCP with MariaDB's driver": {
			24, turns{{417, 111}, {21, 11}, {59, 93}},
			turns{{37, 30}, {77, 13}, {77, 13}}, turns{{27, 11}}, turns{{37, 29}},
		},
		"Go": {8, nil, turns{{22, 11}, {60, 97}, {41, 11}, {9, 60, 97}, {41, 11}}, turns{{9, 11, 11}}, nil},
	} {
		k := overTLS(c.certificate)
		k.attributes = strings.HasSuffix(name, "Connector/J")
		request := func(turn []int) (piece []byte) {
			for _, content := range turn[:len(turn)-1] {
				piece = append(piece, encrypted(content)...)
			}
			return piece
		}
		play := func(part string, all turns, want time.Duration) {
			for _, turn := range all {
				k.exchange(request(turn), encrypted(turn[len(turn)-1]))
				if got := k.patience(); part != "set-up" && got != want {
					t.Errorf("%s, %s %v: the drain waits %v, want %v", name, part, turn, got, want)
				}
			}
		}
		play("set-up", c.setUp, 0)
		k.now += time.Minute
		for range 2 * maxGuesses {
			play("work", c.work, pauseSchedule.grace)
			if c.tidy == nil {
				play("commit", c.commit, tidyTime)
			} else {
				play("commit", c.commit, PauseTime)
				if !k.passes(request(c.tidy[0])) {
					t.Errorf("%s: the clean-up does not pass", name)
				}
			}
			play("clean-up", c.tidy, tidyTime)
			if k.passes(request(c.work[0])) {
				t.Errorf("%s: the next transaction passes", name)
			}
		}
		if padding := c.certificate - emptyCertificate; k.kindOf(encrypted(closeSize+padding)) != none {
			t.Errorf("%s: a response to COM_STMT_CLOSE is expected", name)
		}
	}
}

// TestPatience: how long a switchover waits for a silent connection that the port cannot read.
func TestPatience(t *testing.T) {
	grace := pauseSchedule.grace
	for name, c := range map[string]struct {
		statements []string
		pause      time.Duration
		want       time.Duration
	}{
		"autocommit":              {[]string{longInsert, "DELETE FROM t WHERE id = 1"}, 0, 0},
		"Java's length of BEGIN":  {[]string{"UPDATE counter SET n = n + 100000"}, 0, 0},
		"always BEGIN's length":   {slices.Repeat([]string{"CALL count_it(17)"}, 10), 0, 0},
		"BEGIN":                   {[]string{"BEGIN", longInsert}, 900 * time.Millisecond, grace},
		"after a login's set-up":  {[]string{"SET NAMES utf8mb4", manual, autocommit, manual, longInsert}, 0, grace},
		"an old guess":            {[]string{"START TRANSACTION", longInsert}, time.Second, 0},
		"COMMIT":                  {[]string{"BEGIN", longInsert, "COMMIT"}, 0, tidyTime},
		"an old COMMIT":           {[]string{manual, longInsert, "COMMIT"}, time.Second, 0},
		"autocommit is off":       {[]string{manual, longInsert, "ROLLBACK"}, 0, PauseTime},
		"another clean-up first":  {[]string{manual, "COMMIT", "ROLLBACK", "USE the_shop"}, 0, PauseTime},
		"a stall before it":       {[]string{manual, autocommit, manual, "COMMIT"}, 9 * time.Second, PauseTime},
		"idle after restoring":    {[]string{manual, autocommit, manual, "COMMIT"}, longestStall, 0},
		"Django after USE":        {[]string{manual, "COMMIT", autocommit, manual, "USE abc", "COMMIT"}, 0, PauseTime},
		"Knex":                    {[]string{"BEGIN;", longInsert, "COMMIT;", "BEGIN;"}, 0, 0},
		"autocommit is restored":  {[]string{manual, longInsert, "COMMIT", autocommit}, 0, tidyTime},
		"the next transaction":    {[]string{manual, "COMMIT", autocommit, manual}, 0, grace},
		"autocommit stays off":    {[]string{manual, longInsert, "COMMIT", longInsert, "COMMIT"}, 0, tidyTime},
		"writes after a COMMIT":   {[]string{manual, "COMMIT", autocommit, longInsert}, 0, 0},
		"short ones after COMMIT": {append([]string{"COMMIT"}, slices.Repeat([]string{"DELETE FROM t"}, 5)...), 0, 0},
	} {
		compressed, both := &talk{now: time.Minute}, overTLS(emptyCertificate)
		compressed.compressed, both.compressed = true, true
		for i, k := range []*talk{overTLS(emptyCertificate), compressed, both} {
			k.run(c.statements...)
			k.now += c.pause
			if got := k.patience(); got != c.want {
				t.Errorf("%s, framing %d: got %v, want %v", name, i, got, c.want)
			}
		}
	}
}

// TestCommitAsCleanUp: a COMMIT that is taken for the clean-up of an earlier request has a clean-up of its own.
func TestCommitAsCleanUp(t *testing.T) {
	const brief = "DELETE FROM t"
	for _, earlier := range []string{"COMMIT", "SELECT 1"} {
		for n := range 2 * maxCleanUps {
			k := overTLS(emptyCertificate)
			k.run(manual, earlier)
			k.run(slices.Repeat([]string{brief}, n)...)
			k.run("COMMIT")
			if !k.passes(k.wrap(query(autocommit))) {
				t.Errorf("%s and %d statements before the COMMIT: the clean-up does not pass", earlier, n)
			}
		}
	}
	k := overTLS(emptyCertificate)
	k.run("COMMIT")
	for n := 0; k.passes(k.wrap(query("COMMIT"))); n++ {
		k.run("COMMIT")
		if n == maxCleanUps {
			t.Fatal("a client that only commits is never sealed")
		}
	}
}

// TestShortRead: SELECT 1 has the length of ROLLBACK, but does not show that the driver leaves autocommit off.
func TestShortRead(t *testing.T) {
	k := overTLS(emptyCertificate)
	k.run(manual)
	k.exchange(k.wrap(query("SELECT 1")), encrypted(60))
	k.run(longInsert, "COMMIT")
	if got := k.patience(); got != PauseTime {
		t.Errorf("the drain waits %v for the clean-up, want %v", got, PauseTime)
	}
	k.run(autocommit, manual, "COMMIT", autocommit, longInsert)
	k.exchange(k.wrap(query("SELECT 1")), encrypted(60))
	if got := k.patience(); got > restoreTime {
		t.Errorf("the drain waits %v after the check of an idle connection", got)
	}
}

// TestPoolReset: the pool of Connector/Python resets a connection when it takes it back, and raises a failure of that.
func TestPoolReset(t *testing.T) {
	ping, reset := packet(0x0e, 1), packet(0x1f, 1)
	names := query("SET NAMES 'utf8mb4' COLLATE 'utf8mb4_0900_ai_ci'")
	mode := query("SET @@session.sql_mode = 'ONLY_FULL_GROUP_BY,STRICT_TRANS_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE," +
		"ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION'")
	for _, k := range []*talk{{now: time.Minute}, overTLS(emptyCertificate)} {
		for _, off := range []string{manual, "SET @@session.autocommit = OFF"} { // with and without its C extension
			k.exchange(k.wrap(ping), k.wrap(okWith(0)))
			k.exchange(k.wrap(query(longInsert)), k.wrap(okWith(wire.StatusInTransaction)))
			k.run("COMMIT")
			for i, request := range [][]byte{ping, reset, names, query(off), mode, ping} {
				if !k.passes(k.wrap(request)) || k.patience() == 0 {
					t.Errorf("overhead %d: request %d of the clean-up does not pass", k.overhead, i)
				}
				k.exchange(k.wrap(request), k.wrap(okWith(0)))
			}
			if k.passes(k.wrap(ping)) {
				t.Errorf("overhead %d: the check before the next use passes", k.overhead)
			}
		}
		k.run(longInsert, "COMMIT")
		if k.now += pauseSchedule.grace + restoreTime; k.passes(k.wrap(ping)) {
			t.Errorf("overhead %d: the check of an idle connection passes", k.overhead)
		}
	}
}

// TestStatusFlags: without TLS, the flags overrule the lengths.
func TestStatusFlags(t *testing.T) {
	k, inside := &talk{}, okWith(wire.StatusInTransaction)
	more := packet(0xfe, 5)
	more[packetHeader+3] = byte(wire.StatusMoreResults)
	for i, step := range []struct {
		request  string
		response []byte
		want     time.Duration
	}{
		{"SET NAMES utf8mb4", okWith(0), 0},
		{"SELECT 1", slices.Concat(packet(1, 1), packet(0xfe, 5)), 0},
		{manual, okWith(0), 0},
		{longInsert, inside, pauseSchedule.grace},
		{"DO 1+1", inside, pauseSchedule.grace},
		{"COMMIT /* the checkout of the shop */", okWith(0), PauseTime},
		{longInsert, inside, pauseSchedule.grace},
		{"COMMIT", okWith(0), tidyTime},
		{manual, okWith(wire.StatusAutocommit), tidyTime},
		{longInsert, inside, pauseSchedule.grace},
		{"COMMIT", okWith(wire.StatusAutocommit), restoreTime},
		{"SELECT 1; ALTER TABLE t ADD c INT", slices.Concat(packet(1, 1), more), PauseTime},
	} {
		k.exchange(query(step.request), step.response)
		if k.patience() != step.want {
			t.Errorf("step %d, %s: got %v, want %v", i, step.request, k.patience(), step.want)
		}
	}
}

// TestLateCleanUp: in a stop, whatever looks like a clean-up passes only while it has time for its response. The
// expected one always passes.
func TestLateCleanUp(t *testing.T) {
	k, limit := overTLS(emptyCertificate), 5*time.Second
	k.run(manual, "COMMIT")
	for passed, want := range map[time.Duration]bool{limit - OrdinaryTime - 1: false, limit - OrdinaryTime: true} {
		m := drainTime{schedule: stopSchedule(limit), now: k.now + passed, passed: passed}
		if k.dueBefore(short, m) != want || k.dueBefore(toggles, m) || k.dueInSilence(m) {
			t.Errorf("after %v: want %t", passed, want)
		}
	}
}

// TestCloseStatement: a drain must not wait for a response to COM_STMT_CLOSE.
func TestCloseStatement(t *testing.T) {
	for _, f := range []framing{{}, {compressed: true}, {overhead: 24}, {compressed: true, overhead: 24}} {
		k := &talk{dialogue: dialogue{framing: f}}
		wrap := func(p []byte) []byte {
			p = k.wrap(p)
			if f.overhead > 0 {
				return record(dataRecord, len(p)-recordHeader-overhead13+f.overhead)
			}
			return p
		}
		closing, statement := wrap(packet(0x19, 5)), wrap(query(longInsert))
		k.exchange(slices.Repeat(closing, 2), nil)
		if k.waiting() {
			t.Errorf("%+v: a response is expected", f)
		}
		before, after := slices.Concat(closing, statement), slices.Concat(statement, closing)
		for _, piece := range [][]byte{nil, closing[:7], before, after} {
			if k.kindOf(piece) != ordinary {
				t.Errorf("%+v: no response is expected to %x", f, piece)
			}
		}
	}
}

// TestProgressReports: a report of MariaDB is no response.
func TestProgressReports(t *testing.T) {
	report := func(stage string) []byte {
		p := packet(errorPacket, 10+len(stage))
		copy(p[packetHeader:], progressReport)
		return p
	}
	login := sslRequest()
	login[packetHeader+28] = 1
	const copying, keys, applied = "copy to tmp table", "Enabling keys", "After apply log event"
	for _, overhead := range []int{0, overhead13} {
		// A small table has no report for its copy, and the others arrive together.
		for _, pieces := range [][][]string{{{copying}, {keys}, {applied}}, {{keys, keys, applied}}} {
			k := &talk{}
			k.noteLogin(login, overhead)
			k.exchange(k.wrap(query(longInsert)), nil)
			for _, stages := range pieces {
				var piece []byte
				for _, stage := range stages {
					piece = append(piece, k.wrap(report(stage))...)
				}
				k.response(piece, k.now)
				if k.patience() != PauseTime {
					t.Errorf("overhead %d: sealed after the reports %q", overhead, stages)
				}
			}
			k.response(k.wrap(packet(okPacket, 51)), k.now)
			if k.patience() != 0 {
				t.Errorf("overhead %d: not sealed after the response", overhead)
			}
		}
	}
	k := &talk{}
	k.noteLogin(login, overhead13)
	for range 2 {
		k.exchange(k.wrap(query(longInsert)), k.wrap(report(keys)))
	}
	if k.patience() != 0 {
		t.Error("a connection whose results have the length of a report delays the drain")
	}
}

// TestEncryptedFarewell: OpenSSL 3 sends an alert, and OpenSSL 1.1.1 the error 1158. A response can be as long.
func TestEncryptedFarewell(t *testing.T) {
	f := framing{overhead: overhead13}
	for _, c := range []struct {
		content    int
		owed, want bool
	}{{2, false, true}, {2, true, true}, {55, false, true}, {55, true, false}, {11, false, false}} {
		if f.isFarewell(encrypted(c.content), c.owed) != c.want {
			t.Errorf("%+v", c)
		}
	}
}

// TestComplete: only these exchanges show that nothing more is on its way to the client.
func TestComplete(t *testing.T) {
	closeStatement, ping, rows := packet(0x19, 5), packet(0x0e, 1), packet(1, 100)
	call, more := query("CALL pay(1000000, 2000000)"), okWith(wire.StatusMoreResults)
	for name, c := range map[string]struct {
		turns       [][2][]byte
		clear, over bool // without and with TLS
	}{
		"a result":                    {[][2][]byte{{call, rows}}, false, false},
		"a result, and its close":     {[][2][]byte{{call, rows}, {closeStatement, nil}}, true, true},
		"a close before the result":   {[][2][]byte{{call, nil}, {closeStatement, rows}}, false, false},
		"a close, and the next query": {[][2][]byte{{closeStatement, nil}, {call, nil}}, false, false},
		"an OK":                       {[][2][]byte{{call, okWith(0)}}, true, false},
		"the first of several":        {[][2][]byte{{call, more}}, false, false},
		"a COMMIT":                    {[][2][]byte{{query("COMMIT"), okWith(0)}}, true, true},
		"a CALL of that length":       {[][2][]byte{{query("CALL p"), rows}}, false, false},
		"a ping":                      {[][2][]byte{{ping, okWith(0)}}, true, true},
	} {
		for k, want := range map[*talk]bool{{}: c.clear, overTLS(emptyCertificate): c.over} {
			for _, turn := range c.turns {
				k.exchange(k.wrap(turn[0]), nil)
				if turn[1] != nil {
					k.response(k.wrap(turn[1]), k.now)
				}
			}
			if k.complete != want {
				t.Errorf("%s, TLS %t: complete is %t", name, k.opaque(), k.complete)
			}
		}
	}
}
