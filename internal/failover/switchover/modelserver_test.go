package switchover

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/instancetest"
)

// machine is a MySQL server of the model. The world's mutex guards it.
type machine struct {
	// endSeen is when a node has last seen its process end.
	endSeen time.Time

	mysqlctl.Server
	w    *world
	up   bool
	life int              // number of starts
	cut  map[*member]bool // members that cannot reach it
	// rejects means that these members are refused, as by a firewall, and do not wait for an answer.
	rejects bool
	// standby is a member that cannot log in either, but whose standby session replies.
	standby *member
	// approached means that a leader has opened a session for its link while the server was read-only.
	approached bool
	// stopping means that the server is being stopped: see stop. ended means that it has stopped that way.
	stopping, ended bool
	ahead           time.Duration // error of its clock
	began           int64         // the second of its last start

	settings
	work
	channel
	claim
	disk
	binlogDisk
	switched int     // how often semi-sync was set; survives a restart
	closed   int     // how often it was made read-only
	full     bool    // the commit that waits is not in the binlog, because the disk is full
	quiet    bool    // applications do not write to it
	lags     bool    // it applies nothing
	broken   bool    // it cannot persist settings, because its disk is full
	feeder   *member // the node from which it replicates; nil for any node that answers
	marked   bool    // it has the mark of an emergency
	mute     bool    // the answer to the present statement is lost
	replica  bool
	executed gtid.Set
	// waiting is a transaction in the binlog. Its client waits for an acknowledgement, over the
	// connection with the number client. That is 0 after the end of the connection.
	waiting gtid.Set
	client  int
	spared  bool // the managing account may not end that connection
	// ordinary means that no client has SYSTEM_USER, so that none is spared.
	ordinary bool
	// locker is the connection that waits for the global read lock, which keeps others from writing.
	locker      int
	connections int           // that have ever begun
	waits       chan struct{} // closed as soon as semi-sync is set to ON
	last        int64         // sequence number among the server's own transactions
	crashes     int           // after how many more statements it crashes and starts again; 0 for never

	// timesOut means that a commit waits only for ackTimeout, counted from wrote.
	timesOut bool
	wrote    time.Time
	alone    alone
	unaided  gtid.Set // all that it has ever confirmed without kingbus
	// files has the transactions at the end of each finished binlog file.
	files []gtid.Set
	// stops has the indexes of those that end with a normal stop.
	stops []int
	// rotations is the same for a rotation. The files before firstFile are purged.
	rotations []int
	firstFile int
	past
	// torn means that a rewind has reversed its rows, and has not set its GTIDs yet.
	torn bool
	// variables are assignments for instancetest.Server.Set.
	variables string
	// rewinder counts the sessions of rewinds. Each one ends the previous one.
	rewinder  int
	watchdogs []*session
	slowUntil time.Time // a link receives nothing before this time
}

func plus(a, b gtid.Set) gtid.Set {
	a = a.Clone()
	a.AddSet(b)
	return a
}

// refuses reports whether the server, or a firewall, refuses new connections of a member.
func (m *machine) refuses(n *member) bool {
	if m.cut[n] {
		return m.rejects
	}
	return !m.up || m.stopping
}

// restart crashes the server, and starts it again soon.
func (m *machine) restart() {
	m.crash()
	m.w.group.Go(func() {
		m.w.pause(time.Millisecond, 500*time.Millisecond)
		m.w.locked(m.start)
	})
}

func (m *machine) start() {
	if m.up {
		return
	}
	m.up, m.ended, m.decided, m.offline = true, false, false, false
	m.life, m.began = m.life+1, time.Now().Unix()
	m.readOnly, m.replicating = m.startsReadOnly, m.replica
	if m.w.maria { // its configuration
		m.readOnly, m.semiSync, m.readOnlySessions, m.changes = true, true, false, 0
	}
	m.client, m.locker = 0, 0
	m.finish()
	m.files = append(m.files, m.executed)
}

// finish completes the waiting transaction.
func (m *machine) finish() {
	if m.client != 0 {
		m.w.confirm(m.waiting)
	}
	m.executed, m.waiting, m.client = plus(m.executed, m.waiting), gtid.Set{}, 0
}

// write commits a transaction of an application that uses this server, even if another server is
// the source. Some applications may do this in offline mode. Sometimes, XA COMMIT also commits on a
// source that has become read-only. Without semi-sync, kingbus only gets such a commit if it comes before
// the end of the link.
func (m *machine) write() {
	m.timeOut()
	if !m.up || m.quiet || m.torn || m.locker != 0 || !m.waiting.IsEmpty() || m.offline && m.w.rng.IntN(2) == 0 {
		return
	}
	if m.readOnlySessions && m.w.rng.IntN(4) > 0 { // the others commit with XA COMMIT
		return
	}
	if m.readOnly && (m.replica || !m.w.eager && m.w.rng.IntN(4) > 0) {
		return
	}
	if m.readOnly && !m.semiSync && (m.w.leader.linked != m || m.w.rng.IntN(20) > 0) {
		return
	}
	one := m.next()
	if m.semiSync {
		m.connections++
		m.waiting, m.client, m.spared = one, m.connections, m.w.rng.IntN(4) == 0 && !m.ordinary
		m.wrote = time.Now()
		return
	}
	m.executed = plus(m.executed, one)
	m.w.confirm(one)
}

// next returns the next transaction of the server.
func (m *machine) next() gtid.Set {
	var one gtid.Set
	if m.w.maria {
		all := plus(m.executed, m.waiting)
		for _, sid := range all.SIDs() {
			m.last = max(m.last, all.Last(sid).GNO)
		}
		m.last++
		one.Add(gtid.GTID{SID: m.sid(), GNO: m.last})
		return one
	}
	m.last++
	uuid, _ := gtid.ParseUUID(m.UUID)
	one.Add(gtid.GTID{SID: gtid.SID{UUID: uuid}, GNO: m.last})
	return one
}

var (
	openRE  = regexp.MustCompile(`SET GLOBAL read_only = \(SELECT IF\(.* = '(\d+)' AND UTC_TIMESTAMP\(6\) < '(\d+)'`)
	tokenRE = regexp.MustCompile(`'(\d+)' = \(`)
	killRE  = regexp.MustCompile(`^KILL (\d+)$`)
	limitRE = regexp.MustCompile(`(?:INTERVAL|lock_wait_timeout =) (\d+)`)
	goneRE  = regexp.MustCompile(`id NOT IN \((.*?)\)`)
	awaitRE = regexp.MustCompile(`(?:WAIT_FOR_EXECUTED_GTID_SET|MASTER_GTID_WAIT)\('(.*)', (.*)\)`)
)

// seconds returns the time limit in a statement.
func seconds(sql string) time.Duration {
	n, _ := strconv.Atoi(limitRE.FindStringSubmatch(sql)[1])
	return time.Duration(n) * time.Second
}

// state returns what package instance reads.
func (m *machine) state() (s *instancetest.Server) {
	logged := plus(m.executed, m.waiting)
	if m.w.maria {
		s = m.of(instancetest.MariaDB(strings.TrimPrefix(m.UUID, "server-id-")), "master")
		s.Config = health.MariaConfiguration()
		s.Executed, s.Last, s.Applied, s.Changes = m.binlogState(logged), newest(logged), newest(m.executed), m.changes
	} else {
		s = m.of(instancetest.MySQL(m.UUID), "source")
		s.Executed = m.executed.String()
	}
	s.Set(m.variables)
	m.past.applyTo(s)
	if m.skips || m.relaxed {
		s.Set("sync_binlog=0 innodb_flush_log_at_trx_commit=2")
	}
	if m.noSync {
		s.Set("sync_binlog=0")
	}
	if m.marked {
		s.Set("init_slave=/*kingbus-emergency*/")
	}
	s.End, s.Backup = sourceEnd(logged), m.backup
	s.End.File = fileName(len(m.files))
	if m.replica {
		m.describe(s.Replicate("n1", 3306, m.replicating))
	}
	return s
}

// ignore fails the history, unless a statement is known to change nothing in the model.
func (m *machine) ignore(sql string) {
	if !inert.MatchString(sql) {
		m.w.failed("%s does not know the statement %s", m.Name, sql)
	}
}

// run executes a statement.
func (m *machine) run(sql string) (columns []string, rows [][]string, err error) {
	if strings.Contains(sql, "AS committing") {
		if m.full && !m.waiting.IsEmpty() {
			rows = [][]string{{"7", strconv.Itoa(int(time.Since(m.wrote).Seconds())), "1", m.waiting.Line()}}
		}
		return []string{"committing", "time", "rows", "id"}, rows, nil
	}
	if strings.Contains(sql, "AS calling") {
		return []string{"calling"}, nil, nil
	}
	if strings.Contains(sql, "id AS running") {
		return m.w.showRunning()
	}
	if done, columns, rows := m.runCopy(sql); done {
		return columns, rows, nil
	}
	if done, columns, rows, err := m.runRewind(sql); done {
		return columns, rows, err
	}
	if done, columns, rows := m.runBinlogSync(sql); done {
		return columns, rows, nil
	}
	if done, columns, rows, err := m.runSyncs(sql); done {
		return columns, rows, err
	}
	if done, err := m.runMove(sql); done {
		return nil, nil, err
	}
	if m.runEmergency(sql) {
		return nil, nil, nil
	}
	if columns, rows := m.showCommits(sql); columns != nil {
		return columns, rows, nil
	}
	if columns, rows := m.state().Answer(sql); columns != nil {
		return columns, rows, nil
	}
	if done, err := m.atWork(sql); done {
		return nil, nil, err
	}
	if strings.HasSuffix(sql, "AS purged") {
		return []string{"purged"}, [][]string{{shown(m.purged, m.executed.String(), m.unlogged.String())}}, nil
	}
	if m.w.maria {
		return m.runMaria(sql)
	}
	if columns, rows := m.show(sql, m.UUID); columns != nil {
		return columns, rows, nil
	}
	has := func(text string) bool { return strings.Contains(sql, text) }
	clock := time.Now().Add(m.ahead)
	switch {
	case has("AS client"):
		if m.client != 0 {
			rows = [][]string{{strconv.Itoa(m.client), "app@%"}}
		}
		return []string{"id", "client"}, rows, nil
	case has("AS enabled"):
		return []string{"a", "b", "c"}, nil, nil
	case has("event_schema"):
		return []string{"a", "b", "c", "d", "e", "f"}, nil, nil
	case has("AS token"):
		return []string{"token"}, [][]string{{strconv.Itoa(m.switched)}}, nil
	case has("AS changed"):
		return []string{"changed", "late"},
			[][]string{{m.changed(sql), strconv.FormatInt(clock.Add(seconds(sql)).UnixNano(), 10)}}, nil
	}
	return nil, nil, m.change(sql, clock)
}

// change executes a statement without a result.
func (m *machine) change(sql string, clock time.Time) error {
	if m.crashes == 1 {
		defer m.restart()
	}
	m.crashes = max(0, m.crashes-1)
	defer m.promotionStep(sql)
	has := func(text string) bool { return strings.Contains(sql, text) }
	switch {
	case m.broken && has("PERSIST"):
		return wire.Errorf(3549, "Variables cannot be persisted. Please retry.")
	case has("RESET PERSIST IF EXISTS") && has("read_only"):
		m.startsReadOnly = false
	case has("PERSIST_ONLY"):
		m.startsReadOnly = true
	case has("SET PERSIST super_read_only = ON"):
		if !m.waiting.IsEmpty() && !m.readOnly {
			return wire.Errorf(erLockWaitTimeout, "Lock wait timeout exceeded")
		}
		m.w.log.Info("a server becomes read-only", "server", m.Name)
		m.closed++
		m.readOnly, m.startsReadOnly = true, true
		m.changes++
	case has("SET GLOBAL read_only"):
		found := openRE.FindStringSubmatch(sql)
		late, _ := strconv.ParseInt(found[2], 10, 64)
		if found[1] != m.changed(sql) || clock.UnixNano() >= late {
			return wire.Errorf(1231, "Variable 'read_only' can't be set to the value of 'OFF any more'")
		}
		m.w.opens(m)
		m.readOnly = false
		m.changes++
	case has("offline_mode = IF("): // this closes the connections of applications
		m.offline = true
	case has("SET GLOBAL offline_mode"):
		m.offline = false
	case has("STOP REPLICA"):
		m.replicating = false
	case has("RESET REPLICA ALL"):
		if m.w.rng.IntN(8) == 0 && !m.w.calm { // then the switch is cancelled
			return wire.Errorf(wire.ErSpecificAccessDenied, "no")
		}
		m.replica = false
	case has("CHANGE REPLICATION"):
		m.changeSource(sql)
	case has("START REPLICA"):
		if m.replicating = true; m.holes || m.dirty {
			m.w.failed("%s becomes a replica, and its binlog may be incomplete", m.Name)
		}
		own := plus(m.executed, m.waiting).Subtract(m.w.stored).Subtract(m.w.flushed)
		sw := m.w.records.Last()
		// The step "undo" does not look for them, and its statements may arrive after it while there are faults.
		if m.w.eager && !own.IsEmpty() && (sw == nil || sw.Step != roster.StepUndo) {
			m.w.failed("%s becomes a replica with the transactions %s, which kingbus lacks", m.Name, own)
		}
	case has("source_enabled = ON"):
		m.semiSync = true
		m.switched++
		close(m.waits)
		m.waits = make(chan struct{})
	case has("source_enabled = (SELECT"):
		refused := has("super_read_only") && !m.closing(sql) || outdated(sql, m.switched)
		if gone := goneRE.FindStringSubmatch(sql); gone != nil && m.client != 0 {
			refused = refused || !slices.Contains(strings.Split(gone[1], ", "), strconv.Itoa(m.client))
		}
		if refused {
			return wire.Errorf(wire.ErWrongValueForVar, "The variable can't be set to 'OFF while clients wait'")
		}
		if f := followedIn(m.w.settings); f.Server == m.Name && !f.Stopped || !m.readOnly && m.locker == 0 {
			m.w.failed("%s accepts writes or is the source, and its commits no longer wait for kingbus", m.Name)
		}
		m.semiSync = false
		m.finish() // as if the commit was acknowledged
		m.switched++
	case zoneRE.MatchString(sql):
		return m.setZone(sql)
	case killRE.MatchString(sql):
		return m.kill(sql)
	default:
		m.ignore(sql)
	}
	return nil
}

// kill executes KILL.
func (m *machine) kill(sql string) error {
	switch id, _ := strconv.Atoi(killRE.FindStringSubmatch(sql)[1]); {
	case id == m.client && m.spared:
		return wire.Errorf(wire.ErKillDenied, "You are not owner of thread %d", id)
	case id == m.client:
		m.client = 0
	case id == m.locker:
		m.locker = 0
	}
	return nil
}

// changed stands for the last time at which one of the variables that a statement names was set.
func (m *machine) changed(sql string) string {
	if strings.Contains(sql, "'rpl_semi_sync_source_enabled'") {
		return strconv.Itoa(m.changes + m.switched)
	}
	return strconv.Itoa(m.changes)
}

// outdated reports whether a statement requires another token than the present one.
func outdated(sql string, token int) bool {
	found := tokenRE.FindStringSubmatch(sql)
	return found != nil && found[1] != strconv.Itoa(token)
}

// closing evaluates the condition of the same name in a statement.
func (m *machine) closing(sql string) bool {
	return m.readOnly || m.locker != 0 && strings.Contains(sql, fmt.Sprintf("id = %d AND info LIKE 'FLUSH", m.locker))
}

// Time limits of a connection.
const (
	connectTime = 3 * time.Second
	answerTime  = 10 * time.Second
)

func (l *line) MariaDB() bool { return l.to.w.maria }

// line is a connection from a member to a server.
type line struct {
	from   *member
	to     *machine
	life   int
	id     int
	broken atomic.Bool // Close may run beside Query
	slow   int         // which closeServer it delays until the server accepts writes; 0 for none
	// steady means that the network neither delays its statements nor loses their answers.
	steady bool
	// before runs before a statement is sent. It may be nil.
	before func(sql string)
	// pending counts the statements that have not ended. running means that KILL cannot interrupt the present one.
	pending         atomic.Int32
	killed, running bool
}

var errBroken = errors.New("the connection is broken")

// dial connects a part of a member, such as its Runner.
func (w *world) dial(from *member, part string) mysqlctl.Dialer {
	return func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		w.pauseOf(from.name+part+s.Name, 100*time.Microsecond, 5*time.Millisecond)
		for late := time.Now().Add(connectTime); ; w.pause(50*time.Millisecond, 60*time.Millisecond) {
			w.mu.Lock()
			to := w.machine(s.Name)
			to.connections++
			refused, cut, life, id := to.refuses(from), to.cut[from], to.life, to.connections
			w.mu.Unlock()
			switch {
			case refused:
				return nil, errors.New("connection refused")
			case !cut:
				return &line{from: from, to: to, life: life, id: id}, nil
			case ctx.Err() != nil || time.Now().After(late):
				return nil, errors.New("the server does not answer")
			}
		}
	}
}

func (l *line) Close() error {
	l.broken.Store(true)
	return nil
}

func (l *line) Exec(ctx context.Context, sql string) (wire.OK, error) {
	_, err := l.Query(ctx, sql)
	return wire.OK{}, err
}

// ExecAll sends several statements at once.
func (l *line) ExecAll(ctx context.Context, statements ...string) error {
	_, err := l.Query(ctx, strings.Join(statements, "; "))
	return err
}

type reply struct {
	columns []string
	rows    [][]string
	err     error
}

// Query sends a statement. The network may delay it for a long time, and may lose the answer. The
// server then executes the statement, although the client has given up.
func (l *line) Query(ctx context.Context, sql string) (*wire.Result, error) {
	l.from.awake()
	if l.before != nil {
		l.before(sql)
	}
	if l.broken.Load() {
		return nil, errBroken
	}
	w := l.to.w
	answers := make(chan reply, 1)
	l.pending.Add(1)
	w.group.Go(func() {
		defer l.pending.Add(-1)
		l.deliver(sql, answers)
	})
	timeout := time.NewTimer(answerTime)
	defer timeout.Stop()
	select {
	case r := <-answers:
		if r.err != nil {
			l.broken.Store(!wire.Alive(r.err))
			return nil, r.err
		}
		return instancetest.Result(r.columns, r.rows), nil
	case <-timeout.C:
		l.broken.Store(true)
		return nil, errors.New("the server has not answered in time")
	case <-ctx.Done():
		l.broken.Store(true)
		return nil, ctx.Err()
	}
}

// repeat executes a statement a second time, as if a former leader had sent the same one. The
// statement disables semi-sync, or makes the server a replica. It arrives when somebody has enabled
// semi-sync, because the server becomes the source.
func (l *line) repeat(sql string) {
	w, m := l.to.w, l.to
	w.mu.Lock()
	enabled := m.waits
	w.mu.Unlock()
	select {
	case <-enabled:
		w.pauseOf(fmt.Sprint(l.id, sql[:10]), 0, 50*time.Millisecond)
	case <-time.After(time.Minute):
		return
	case <-w.over:
		return
	}
	w.locked(func() {
		if m.up && m.life == l.life && (w.eager && w.with != lateRejoin || !w.calm) {
			_, _, _ = m.run(sql)
		}
	})
}

func (l *line) deliver(sql string, answers chan<- reply) {
	w := l.to.w
	w.pauseOf(fmt.Sprint(l.from.name, l.to.Name, len(sql)), 100*time.Microsecond, 3*time.Millisecond)
	trouble := 0.01
	if strings.HasPrefix(sql, "SET GLOBAL read_only") || strings.HasPrefix(sql, opensMaria) { // this promotes a server
		trouble = 0.1
	}
	if l.steady {
		trouble = 0
	}
	if w.chance(trouble) {
		w.pause(0, 20*time.Second)
	}
	if sql == closeServer || strings.HasPrefix(sql, closesMaria) {
		l.slow--
		slow, wait := l.slow == 0, true
		for late := time.Now().Add(answerTime); slow && wait && time.Now().Before(late); {
			w.pause(0, 200*time.Millisecond)
			w.locked(func() { wait = l.to.readOnly })
		}
	}
	if strings.Contains(sql, "source_enabled = (SELECT") || strings.HasPrefix(sql, "CHANGE ") ||
		strings.HasPrefix(sql, offMaria) {
		w.group.Go(func() { l.repeat(sql) })
	}
	l.awaitStop(sql)
	for {
		w.mu.Lock()
		here, cut := l.to.up && l.to.life == l.life && (!l.killed || l.running), l.to.cut[l.from]
		if !here {
			w.mu.Unlock()
			answers <- reply{err: errBroken}
			return
		}
		if !cut {
			break
		}
		w.mu.Unlock()
		w.pause(50*time.Millisecond, 60*time.Millisecond)
	}
	if strings.Contains(sql, "FLUSH TABLES WITH READ LOCK;") {
		l.to.locker = l.id
		w.mu.Unlock()
		answers <- reply{err: l.lock(sql)}
		return
	}
	if strings.Contains(sql, "WAIT_FOR_EXECUTED_GTID_SET(") || strings.Contains(sql, "MASTER_GTID_WAIT(") {
		w.mu.Unlock()
		found := awaitRE.FindStringSubmatch(sql)
		answers <- l.await(found[1], found[2])
		return
	}
	l.running = false
	r, done := l.runClaim(sql)
	if strings.Contains(sql, "CONNECTION_ID() AS id") {
		r.columns, r.rows = []string{"id"}, [][]string{{strconv.Itoa(l.id)}}
	} else if !done {
		r.columns, r.rows, r.err = l.to.run(sql)
	}
	if l.to.mute {
		l.to.mute, r = false, reply{err: errBroken}
	}
	w.mu.Unlock()
	if !w.chance(trouble) {
		answers <- r
		return
	}
	w.locked(func() { l.to.cut[l.from] = true }) // the answer is lost, and what follows it, too
	w.pause(0, time.Minute)
	w.locked(func() { delete(l.to.cut, l.from) })
}

// lock waits for the global read lock, and then makes the server read-only, even if the client is gone.
func (l *line) lock(sql string) (err error) {
	w, m := l.to.w, l.to
	for late, done := time.Now().Add(seconds(sql)), false; !done; w.pause(time.Millisecond, 2*time.Millisecond) {
		w.locked(func() {
			switch {
			case !m.up || m.life != l.life:
				err, done = errBroken, true
			case m.locker != l.id:
				err, done = wire.Errorf(1317, "Query execution was interrupted"), true
			case m.waiting.IsEmpty():
				_, _, err = m.run(sql)
				done, m.locker = true, 0
			case time.Now().After(late):
				err, done, m.locker = wire.Errorf(erLockWaitTimeout, "Lock wait timeout exceeded"), true, 0
			}
		})
	}
	return err
}

// await executes WAIT_FOR_EXECUTED_GTID_SET.
func (l *line) await(text, seconds string) reply {
	w := l.to.w
	set, err := gtid.ParseAnySet(text)
	if err != nil {
		return reply{err: err}
	}
	limit, _ := strconv.ParseFloat(seconds, 64)
	late := time.Now().Add(time.Duration(limit * float64(time.Second)))
	for ; ; w.pause(10*time.Millisecond, 20*time.Millisecond) {
		w.mu.Lock()
		there := l.to.executed.ContainsSet(set)
		w.mu.Unlock()
		if there || time.Now().After(late) {
			return reply{
				columns: []string{"late"},
				rows:    [][]string{{shown(there, "0", "1")}},
			}
		}
	}
}
