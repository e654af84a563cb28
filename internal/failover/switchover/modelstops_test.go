package switchover

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// channel is what makes a stop of replication slow or harmful at a server of the model.
type channel struct {
	// own means that kingbus has set the channel up. password is then checked at the nodes.
	own      bool
	password string
	// partial means that the applier waits for the rest of a transaction. Another connection ends that. So does the
	// time flowsUntil, if there is one: until then, bytes arrive.
	partial    bool
	flowsUntil time.Time
	// The next stop of both threads spends delayed in the network, and busy at the server.
	delayed, busy time.Duration
	stopped       int // how often a thread was stopped
}

// claim is the user lock of a promotion.
type claim struct{ holder *line }

var (
	passwordRE = regexp.MustCompile(`_PASSWORD = '(.*?)'`)
	stopsRE    = regexp.MustCompile(`STOP (REPLICA( FOR|$)|SLAVE)`)
)

// receives reports whether the channel gets whole transactions.
func (m *machine) receives() bool {
	if !m.flowsUntil.IsZero() && time.Now().After(m.flowsUntil) {
		m.partial = false
	}
	return !m.partial && !m.lockedOut()
}

func (m *machine) lockedOut() bool {
	return m.own && m.password != string(m.w.settings.Values["account/"+m.Name])
}

// describe completes a row of SHOW REPLICA STATUS.
func (m *machine) describe(row instance.Channel) {
	if !m.own {
		return
	}
	row["Source_User"], row["Auto_Position"] = "kingbus-"+m.Name, "1"
	if m.feeder != nil {
		row["Source_Host"] = m.feeder.name
	}
	if m.lockedOut() {
		row["Last_IO_Errno"] = "1045"
	}
	if time.Now().Before(m.flowsUntil) {
		row["Read_Source_Log_Pos"] = fmt.Sprint(time.Now().UnixMilli())
	}
}

// changeSource executes CHANGE REPLICATION SOURCE or CHANGE MASTER.
func (m *machine) changeSource(sql string) {
	m.replica, m.feeder, m.partial = true, nil, false
	for _, n := range m.w.members {
		if strings.Contains(sql, "_HOST = '"+n.name+"'") {
			m.feeder = n
		}
	}
	if found := passwordRE.FindStringSubmatch(sql); found != nil {
		m.password = string(meta.Encode(found[1]))
	}
}

// runMove executes the statements of a move. done is false for all others.
func (m *machine) runMove(sql string) (done bool, err error) {
	batch, block := strings.HasPrefix(sql, "SET SESSION sql_big_selects"), strings.HasPrefix(sql, "/* change the ")
	switch {
	case !batch && !block:
		return false, nil
	case !m.readOnly:
		return true, wire.Errorf(wire.ErWrongValueForVar, "it is writable")
	case block:
		m.changeSource(sql)
		return false, nil // it ends with START SLAVE
	}
	for _, one := range strings.Split(sql, "; ")[1:] {
		if err == nil && !strings.Contains(one, "IO_THREAD") {
			_, _, err = m.run(one)
		}
	}
	return true, err
}

// awaitStop takes the time that a stop needs.
func (l *line) awaitStop(sql string) {
	if !strings.Contains(sql, "STOP ") {
		return
	}
	w, m := l.to.w, l.to
	var delayed, busy time.Duration
	w.locked(func() {
		m.stopped++
		if stopsRE.MatchString(sql) {
			delayed, busy, m.delayed, m.busy = m.delayed, m.busy, 0, 0
			if m.partial && !w.maria {
				busy = time.Minute
			}
		}
	})
	time.Sleep(delayed)
	w.locked(func() { l.running = !l.killed && busy > 0 })
	time.Sleep(busy)
}

// runClaim executes the statements of mysqlctl.Conn.Claim. A server notices the end of a connection only after its
// last statement.
func (l *line) runClaim(sql string) (r reply, done bool) {
	m := l.to
	h := m.holder
	if h != nil && (h.life != m.life || h.killed && !h.running || h.broken.Load() && h.pending.Load() == 0) {
		h = nil
	}
	if h != nil && sql == "KILL "+strconv.Itoa(h.id) {
		h.killed = true
		return r, true
	}
	if !strings.Contains(sql, "GET_LOCK('kingbus promotion'") {
		return r, false
	}
	if h == nil {
		m.holder = l
	}
	row := []string{shown(m.holder == l, "1", "0"), strconv.Itoa(m.holder.id)}
	return reply{columns: []string{"got", "holder"}, rows: [][]string{row}}, true
}

// stopScenes let statements that stop a replica time out, and take effect later.
func (w *world) stopScenes() []func(context.Context, *machine) {
	const late = answerTime + 3*time.Second
	return []func(context.Context, *machine){
		w.midTransaction, w.slowTransaction, w.wrongPassword,
		w.lateStop(channel{delayed: late}), w.lateStop(channel{busy: late}),
	}
}

// adopt gives a replica a channel of kingbus that works.
func (m *machine) adopt(c channel) {
	c.own, c.password = true, string(m.w.settings.Values["account/"+m.Name])
	m.channel = c
	m.feeder = m.w.members[(slices.Index(m.w.members, m.w.leader)+1)%len(m.w.members)]
}

// onlyCandidate loses the source, and waits until the only replica has replaced it. It returns the channel at the
// hook, which comes before the promotion.
func (w *world) onlyCandidate(source *machine, when string, prepare func(*machine)) (atHook channel) {
	others := w.replicas(source, func(*machine) {})
	w.locked(func() {
		others[1].crash()
		prepare(others[0])
		w.hook = func() { w.locked(func() { atHook = others[0].channel }) }
	})
	time.Sleep(time.Second) // applications commit meanwhile
	w.locked(source.crash)
	w.replaced(source, when)
	w.locked(func() { others[0].channel, w.hook = channel{}, nil })
	return atHook
}

// midTransaction: the node of the replica falls silent within a transaction. A MariaDB is also slow to stop.
func (w *world) midTransaction(_ context.Context, source *machine) {
	var password string
	got := w.onlyCandidate(source, "to a replica within a transaction", func(m *machine) {
		m.adopt(channel{partial: true})
		if w.maria {
			m.busy = answerTime + time.Second
		}
		password = m.password
	})
	w.expect(got.password == password, "a move to another node has changed the password")
}

// slowTransaction: a replica that gets bytes is left alone.
func (w *world) slowTransaction(_ context.Context, source *machine) {
	got := w.onlyCandidate(source, "during a large transaction", func(m *machine) {
		m.adopt(channel{partial: true, flowsUntil: time.Now().Add(8 * time.Second)})
	})
	w.expect(got.stopped == 0, "a replica was stopped while it received a transaction")
}

// wrongPassword: an interrupted rejoin has left the replica with an old password.
func (w *world) wrongPassword(_ context.Context, source *machine) {
	w.onlyCandidate(source, "to a replica with an old password", func(m *machine) {
		m.adopt(channel{partial: true})
		m.password = "old"
	})
}

// lateStop: the stop of a promotion outlasts its switchover and its leader. The server replicates afterwards. An
// operator's later stop stays.
func (w *world) lateStop(c channel) func(context.Context, *machine) {
	return func(ctx context.Context, source *machine) {
		to := w.replicas(source, func(*machine) {})[0]
		var next *member
		w.locked(func() {
			to.adopt(c)
			source.quiet, next = true, to.feeder
		})
		time.Sleep(time.Second / 2)
		w.refused(ctx, roster.Switch{To: to.Name, Seconds: 10}, string(roster.StepPromote))
		var end func()
		w.locked(func() { end = w.leader.cancel })
		w.elect(next)
		end()
		time.Sleep(4 * time.Second)
		w.until("a replica runs after the late stop of a promotion", func() bool {
			return to.replicating && to.receives() && w.settings.Values["interrupted/"+to.Name] == nil
		})
		w.locked(func() { to.paused, to.replicating = true, false })
		time.Sleep(steerEvery + time.Second)
		w.locked(func() { to.channel, to.paused, source.quiet = channel{}, false, false })
	}
}
