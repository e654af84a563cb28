package primaryproxy

import (
	"cmp"
	"math"
	"time"
)

// dialogue follows the requests and responses of one connection, and decides when a drain may seal it. It does no I/O
// and reads no clock: its times count from the start of the connection.
//
// Applications think in transactions. A cut inside one rolls it back. A cut just after it is worse: Django and
// HikariCP then restore autocommit, and report a failure of that as a failure of the committed transaction.
//
//	stage     entered by the response to            a drain seals the connection
//	idle      any other request                     between two pieces of work: see schedule.patience
//	begun     a request that leaves a transaction   after schedule.grace
//	          open, as the status flags show
//	assumed   BEGIN or SET autocommit, if the       after schedule.grace, or as in idle if the guess is
//	          flags are hidden                      old, or if such guesses lead to no COMMIT
//	finished  COMMIT or ROLLBACK                    after a silence of tidyTime, or of restoreTime if the
//	                                                driver sets autocommit. Its clean-up passes. No silence
//	                                                is long enough while the port expects one
//	tidying   SET autocommit in finished            after a silence of tidyTime. Short requests pass
//	reset     two bare commands in finished, as a   after a silence of tidyTime. Requests of any length
//	          pool's ping and reset are             pass, up to and including the next ping
//
// In no stage is a connection sealed while a request waits for its response to begin. Most stages are guesses from
// lengths: see kindOf. A wrong guess moves the cut, but costs no response, because of that rule and schedule.last.
type dialogue struct {
	framing
	stage stage

	asked    kind          // the request whose response has not begun
	running  bool          // the response has begun, but its statement still runs
	silent   time.Duration // when the last piece passed that left nothing to wait for
	received int           // the bytes of the present response
	complete bool          // no further piece of it can follow: see connection.sealIfSilent

	assumedAt time.Duration // when the stage assumed was last entered
	guesses   int           // how often that has happened since the last COMMIT
	endedAt   time.Duration // when the last COMMIT got its response; 0 before the first one
	endsAt    time.Duration // when the last request like COMMIT has passed
	toggled   int           // how often the driver has set autocommit since it last failed to do so after a COMMIT
	manual    bool          // autocommit is probably off
	cleanUps  int           // how many more requests may pass as a clean-up
	repeats   int           // how many requests like COMMIT have passed as one, each with a clean-up of its own
	doubtful  bool          // the last request like COMMIT got more than a bare OK, so it may have been a read
	pinged    bool          // the last request was a bare command
	checked   bool          // any request was one, so the pool may check the connection before each use
	reporting bool          // the last piece may have been a progress report
}

type stage uint8

const (
	idle stage = iota
	begun
	assumed
	finished
	tidying
	reset
)

const (
	// restoreTime is how long a driver that is not stalled may take for SET autocommit, and tidyTime for other
	// clean-ups.
	restoreTime, tidyTime = 500 * time.Millisecond, 20 * time.Millisecond
	// After sureToggles, a driver has turned autocommit off, on, and off again, so it will turn it on again. If it
	// has not done so for longestStall, its connection is idle.
	sureToggles, longestStall = 3, 10 * time.Second
	// maxCleanUps is enough to restore read-only, autocommit, the isolation level and the database. After a
	// reset, Connector/Python sets the character set, autocommit, the time zone and the SQL mode, and then pings.
	maxCleanUps = 5
	// maxGuesses allows for the statements that drivers send after a login.
	maxGuesses = 5
	// A guessed transaction or progress report counts if it is at most so old when the drain begins.
	assumeTime, reportTime = time.Second, 10 * time.Second
	// A silence of workPause probably lies between two pieces of work, such as two web requests.
	workPause = 50 * time.Millisecond
	// A connection that is younger than youngTime when the drain begins may serve a single web request.
	youngTime = time.Second
	// halvings is how often the required silence is halved during the search.
	halvings = 16
	// longResponse is half of MySQL's default net_buffer_length. A longer response comes in several pieces. It gets
	// tailTime for the next one, so that the source's farewell does not arrive as a part of it: see findFarewell.
	longResponse, tailTime = 8 << 10, 20 * time.Millisecond
)

// schedule has the times of a drain, counted from its start.
type schedule struct {
	// During patience, a connection ends only where its client notices that without an error: at the ping of its
	// pool, or in a pause between two pieces of work. All other requests pass, because an error for a query after a
	// commit makes the application repeat that commit.
	patience time.Duration
	// search follows. The required silence then falls to zero. So a connection that never rests ends in one of its
	// longest pauses, which usually lie between its transactions.
	search time.Duration
	// grace is how long logins and transactions may go on.
	grace time.Duration
	// last is how long a clean-up may pass, unless it is expected. Any statement can look like one, and needs time
	// for its response.
	last time.Duration
}

// drainTime is a time in a drain.
type drainTime struct {
	schedule
	now, passed time.Duration // since the start of the connection, and of the drain
	loggingIn   bool
}

// waiting reports whether the source owes the client something.
func (d *dialogue) waiting() bool { return d.asked != none || d.running }

// expects reports whether the driver has yet to restore autocommit after its COMMIT. A stalled driver looks like an
// idle one that leaves autocommit off. So the COMMIT must be recent when the drain begins, and the drain itself never
// changes the result.
func (d *dialogue) expects(m drainTime) bool {
	if d.stage != finished || d.cleanUps == 0 || d.toggled == 0 || !d.manual {
		return false
	}
	age := m.now - m.passed - d.endedAt
	return d.toggled >= sureToggles && age < longestStall || !d.doubtful && age < restoreTime
}

// unsettled reports whether a COMMIT or its clean-up is open, so that a cut could look like its failure. A long
// prepared read can have the length of COMMIT, so the leader judges an old request by the source's process list.
func (d *dialogue) unsettled(m drainTime) bool {
	tidies := !d.waiting() && d.received < longResponse && m.now-d.silent < d.cleanUpTime(m)
	return d.asked == ends && m.now-m.passed-d.endsAt < longestStall || d.expects(m) || tidies
}

// inDoubt reports whether a cut leaves the client unsure of the result of its work. A bare command changes no data,
// and can be COM_QUIT.
func (d *dialogue) inDoubt(m drainTime) bool {
	return !m.loggingIn && d.asked != bare && (d.waiting() || d.expects(m) && !d.pinged)
}

// request notes a request that passes.
func (d *dialogue) request(k kind) {
	if d.reporting { // it was a whole response, and this connection is likely to get more of that length
		d.reporting, d.progress = false, false
	}
	d.complete = k == none && !d.waiting() // a driver closes its statement after it has read all results
	d.asked, d.received = cmp.Or(k, d.asked), 0
}

// response notes a piece of a response. piece is nil if its data has stayed in the kernel.
func (d *dialogue) response(piece []byte, now time.Duration) {
	if !d.known {
		d.noteGreeting(piece)
	}
	r, ended := d.replyOf(piece, d.reporting), d.stage == finished
	switch {
	case r.inside && ended:
		d.stage, d.toggled = begun, 0
	case r.inside:
		d.stage = begun
	case d.stage == begun && r.outside: // whatever the length of the request
		d.stage, d.cleanUps, d.repeats, d.endedAt, d.doubtful = finished, maxCleanUps, 0, now, false
	case d.asked == semicolon && r.ok && d.opaque() && d.endedAt > 0 && d.toggled == 0:
		d.stage, d.semicolons = idle, true
	case d.stage != begun && d.asked != none:
		d.advance(r.ok, now)
	}
	if d.asked == toggles && r.ok { // after a read that looked like a COMMIT, it may begin a transaction
		d.toggled, d.manual = min(d.toggled+1, sureToggles), !ended || d.doubtful && !d.manual
		d.semicolons = false
	}
	d.manual = d.manual && !r.autocommit
	d.complete = r.ok && !r.unfinished && (!d.opaque() || d.asked == bare || d.asked == ends)
	d.pinged = d.asked == bare
	d.checked = d.checked || d.pinged
	d.asked, d.running, d.reporting, d.silent = none, r.unfinished, r.mayBeReport, now
	d.received += cmp.Or(len(piece), longResponse)
}

// advance changes the stage by the kind of the request that has got its response.
func (d *dialogue) advance(ok bool, now time.Duration) {
	k := d.asked
	if !ok && k != ordinary && (k != ends || !d.opaque()) { // the OK of a COMMIT is long if it has the GTID
		k = short
	}
	if k == ends {
		if d.stage == finished && !d.doubtful && d.cleanUps < maxCleanUps && now-d.endedAt > restoreTime {
			d.toggled = 0 // the short requests since the last COMMIT were the next transaction, and no clean-up
		}
		d.doubtful, d.endedAt = !ok, now
	}
	if d.cleansUp(k) {
		d.cleanUp(k)
		return
	}
	if d.stage == finished && !d.doubtful {
		d.toggled = 0
	}
	switch {
	case k == ends:
		d.stage, d.cleanUps, d.repeats, d.guesses = finished, maxCleanUps, 0, 0
	case (k == begins || k == toggles) && d.opaque():
		d.stage, d.assumedAt, d.guesses = assumed, now, min(d.guesses, maxGuesses)+1
	case d.stage != assumed:
		d.stage = idle
	}
}

// cleanUp notes a request that has passed as a clean-up.
func (d *dialogue) cleanUp(k kind) {
	d.cleanUps--
	switch {
	case d.stage == reset:
		if k == bare {
			d.stage = idle
		}
	case d.pinged && k == bare:
		d.stage, d.cleanUps = reset, maxCleanUps
	case k == toggles:
		d.stage = tidying
	case k == ends: // it can be the real end of the transaction
		d.cleanUps, d.repeats = maxCleanUps, d.repeats+1
	}
}

// cleansUp reports whether a request may belong to the transaction that has just ended.
func (d *dialogue) cleansUp(k kind) bool {
	switch {
	case d.cleanUps == 0:
		return false
	case d.stage == finished: // some pools follow each COMMIT with a ROLLBACK
		return k != ordinary && k != begins && (k != ends || d.repeats < maxCleanUps)
	case d.stage == reset:
		return k != begins && k != ends
	}
	return d.stage == tidying && (k == short || k == semicolon || k == none)
}

// dueBefore reports whether the connection should be sealed, so that a request which has arrived does not pass.
func (d *dialogue) dueBefore(k kind, m drainTime) bool {
	if d.expects(m) && (k == toggles || k == bare) {
		return false
	}
	if k == bare { // a late ping is a pool's check before the next use, and so the best place for a cut
		return (!d.cleansUp(k) || m.now-d.silent >= d.cleanUpTime(m)) && !d.busy(m)
	}
	return m.passed >= m.patience && (!d.cleansUp(k) || m.passed >= m.last) && d.due(m)
}

// mayWait reports whether a drain would take a request that has arrived at some time for the driver's clean-up. Any
// short write has the length of one. So it must follow the COMMIT closely, unless autocommit is known to be off.
func (d *dialogue) mayWait(k kind, arrived time.Duration) bool {
	m, harmless := drainTime{schedule: pauseSchedule, now: arrived}, k == toggles || k == bare
	limit := d.cleanUpTime(m)
	if !harmless && (!d.manual || d.toggled < sureToggles) {
		limit = min(limit, tidyTime)
	}
	return harmless && d.expects(m) || d.cleansUp(k) && arrived-d.silent < limit
}

// cleanUpTime returns for how long a silence a clean-up may still come.
func (d *dialogue) cleanUpTime(m drainTime) time.Duration {
	switch {
	case m.passed >= m.last || !d.cleansUp(short):
		return 0
	case d.stage == finished && d.toggled > 0:
		return restoreTime
	}
	return tidyTime
}

// dueInSilence reports whether the connection should be sealed without waiting for its next request.
func (d *dialogue) dueInSilence(m drainTime) bool {
	if d.expects(m) || d.reporting && m.now-m.passed-d.silent < reportTime {
		return false
	}
	patience := d.cleanUpTime(m)
	if d.received >= longResponse {
		patience = max(patience, tailTime)
	}
	return m.now-d.silent >= patience && d.due(m)
}

// due reports whether the connection is in a pause that is long enough for this time of the drain.
func (d *dialogue) due(m drainTime) bool { return !d.busy(m) && m.now-d.silent >= d.requiredSilence(m) }

// busy reports whether a statement runs, or a login or a transaction that may still finish.
func (d *dialogue) busy(m drainTime) bool {
	likelyOpen := d.stage == assumed && d.guesses <= maxGuesses && m.now-m.passed-d.assumedAt < assumeTime
	return d.waiting() || m.passed < m.grace && (d.stage == begun || likelyOpen || m.loggingIn)
}

func (d *dialogue) requiredSilence(m drainTime) time.Duration {
	switch searched := m.passed - m.patience; {
	case searched >= m.search:
		return 0
	case searched >= 0:
		return time.Duration(float64(workPause) * math.Exp2(-halvings*searched.Seconds()/m.search.Seconds()))
	case m.passed < m.patience/2 && (d.checked || m.now-m.passed < youngTime):
		// The next ping, or the client's own end, is a better place than any pause. If neither comes, the other half
		// of the patience is left to find a pause.
		return max(workPause, m.patience/2)
	}
	return workPause
}
