package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Watchdog tells a crash of a server from its shutdown. It has two sessions: one sleeps in a statement,
// and the other is idle.
//
// At kill -9, both connections close at once without an error. At SIGTERM, MySQL 8.0, 8.4 and 9.7 end
// the statement with error 1053, and keep the idle session for at least 2 s. A proxy that dies also
// closes both, so only a direct connection can show a crash. KILL closes one session without an error,
// and so can a shutdown between two statements. MariaDB closes both at a shutdown, as in a crash.
//
// A machine that returns from a power loss resets each connection at its next packet, so one session can seem to
// outlive the other. The Watchdog therefore probes the idle session each second, and the other one after a reset. A
// server in its shutdown still has that socket, and a new kernel resets it. Two resets are no crash, in which the
// kernel closes the idle session in order: the server may have ended in any way.
type Watchdog struct {
	// Direct reports that the server sees the address and port of this side's sockets.
	Direct bool

	sleeper, idler binlogClient
	group          sync.WaitGroup
	started        string
	ended          chan sessionEnd // nil until Wait
	first          sessionEnd
	due            time.Time // if the other session lasts until then, the server is shutting down
}

// sessionEnd is why and when a session has ended.
type sessionEnd struct {
	err  error
	at   time.Time
	idle bool // it is the idle session
}

func (e sessionEnd) reset() bool { return errors.Is(e.err, syscall.ECONNRESET) }

// silent reports whether the sleeping session has had no response within answerTime.
func (e sessionEnd) silent() bool { return errors.Is(e.err, os.ErrDeadlineExceeded) }

const (
	// watchdogSleep must end within answerTime. DO SLEEP and SELECT SLEEP would report success at a
	// shutdown. It sleeps only once, so a server that was frozen answers as soon as it runs again. A second
	// sleep would let the watchdogs of all nodes time out together, at a server that works.
	watchdogSleep = "SELECT /* kingbus watches for a shutdown */ 1 FROM (SELECT 5 AS s UNION SELECT 0) a WHERE SLEEP(s)"
	// atOnce is how far apart the two connections may close in a crash.
	atOnce = time.Second
	// usuallyAtOnce is how long Wait waits for the second connection before it reports that only one has closed.
	usuallyAtOnce = 50 * time.Millisecond
	// probeTime is enough for two probes of the idle session. A shutdown must be reported before a failover begins.
	probeTime = 2 * time.Second
	// maxProbes is the kernel's limit. Probes without an answer must not end a session, because they prove nothing.
	maxProbes = 127
)

// errFull is returned if a session has got the connection that MySQL reserves for administrators.
var errFull = errors.New("the server has reached max_connections")

// Watchdog opens the sessions of a Watchdog. d must connect over a Network.
func (d Dialer) Watchdog(ctx context.Context, s Server) (*Watchdog, error) {
	w := &Watchdog{Direct: true}
	for _, session := range []*binlogClient{&w.sleeper, &w.idler} {
		c, err := d(ctx, s)
		if err == nil {
			*session, _ = c.(binlogClient)
			err = w.prepare(ctx, *session, s)
		}
		if err != nil {
			w.Close()
			return nil, err
		}
	}
	if !w.idler.MariaDB() {
		started, err := Conn{Client: w.idler}.StartTime(ctx)
		if err == nil {
			w.started = strconv.FormatInt(started, 10)
		} else if !hidesStart(err) {
			w.Close()
			return nil, err
		}
	}
	return w, nil
}

// hidesStart reports whether an error of StartTime is a refusal, or an answer without a time.
func hidesStart(err error) bool {
	return errors.As(err, new(*wire.Error)) || errors.Is(err, strconv.ErrSyntax)
}

// Started identifies the process of a MySQL server by its start time. It returns "" if that is not known.
func (w *Watchdog) Started() string { return w.started }

func (w *Watchdog) prepare(ctx context.Context, session binlogClient, s Server) error {
	c := Conn{Client: session}
	uuid, err := c.UUID(ctx)
	if err != nil {
		return err
	}
	if !strings.EqualFold(uuid, s.UUID) {
		return fmt.Errorf("another server than %s answers at %s", s.Name, s.Address())
	}
	host, err := c.ownHost(ctx)
	if err != nil {
		return err
	}
	w.Direct = w.Direct && sameSocket(host, session.Conn().NetConn().LocalAddr().String())
	return c.exec(ctx, "SET SESSION wait_timeout = 31536000, SESSION long_query_time = 3600, "+quiet)
}

// ownHost returns the address of this session as the server sees it, or errFull.
func (c Conn) ownHost(ctx context.Context) (string, error) {
	v, err := c.row(ctx, "SELECT host, (SELECT COUNT(*) FROM "+instance.Processes(c)+" WHERE command <> 'Daemon' AND "+
		"user <> 'system user') > @@GLOBAL.max_connections AS crowded FROM "+instance.Processes(c)+
		" WHERE id = CONNECTION_ID()")
	if v["crowded"] == "1" {
		err = errFull
	}
	return v["host"], err
}

// SeenHost returns the host of this connection in the server's process list, without the port. It returns "" if
// the server sees another socket, as with NAT or a proxy.
func (c Conn) SeenHost(ctx context.Context) (string, error) {
	shown, err := c.ownHost(ctx)
	if shown == "" || !c.HasAddress(shown) {
		return "", err
	}
	return shown[:strings.LastIndex(shown, ":")], nil
}

// HasAddress reports whether a host in the server's process list is the local address of this connection.
func (c Conn) HasAddress(shown string) bool {
	session, ok := c.Client.(binlogClient)
	return ok && sameSocket(shown, session.Conn().NetConn().LocalAddr().String())
}

// sameSocket reports whether the host in a server's process list is a local address. If the server has
// resolved the address to a name, only the ports can be compared.
func sameSocket(shown, local string) bool {
	own, err := netip.ParseAddrPort(local)
	host, found := strings.CutSuffix(shown, ":"+strconv.Itoa(int(own.Port())))
	if err != nil || !found {
		return false
	}
	ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err != nil || ip.Unmap() == own.Addr().Unmap().WithZone("")
}

// Wait returns when a session or ctx has ended. A silent server ends the sleeping session after
// answerTime. The other session stays open until Close. Only after verdict.EndSession may Wait be called
// again. It then judges by the other session.
func (w *Watchdog) Wait(ctx context.Context) verdict.Ending {
	if w.ended != nil {
		return w.second(ctx, max(usuallyAtOnce, time.Until(w.due)), verdict.EndShutdown)
	}
	w.listen(ctx)
	w.first = <-w.ended
	w.due = w.first.at.Add(w.probe())
	maria := w.sleeper.MariaDB()
	switch {
	case ctx.Err() != nil:
	case !maria && wire.IsCode(w.first.err, wire.ErServerShutdown):
		return verdict.EndShutdown
	case !w.Direct || !closed(w.first.err):
	case !maria:
		return w.second(ctx, usuallyAtOnce, verdict.EndSession)
	case w.second(ctx, atOnce, verdict.EndUnknown) == verdict.EndCrash: // see verdict.ExceptMariaStop
		return verdict.EndCrash
	}
	return verdict.EndUnknown
}

// listen sends the end of each session to w.ended.
func (w *Watchdog) listen(ctx context.Context) {
	w.ended = make(chan sessionEnd, 2)
	w.group.Go(func() {
		var err error
		for err == nil || wire.IsCode(err, wire.ErQueryInterrupted) {
			_, err = w.sleeper.Query(ctx, watchdogSleep)
		}
		w.ended <- sessionEnd{err, time.Now(), false}
	})
	w.group.Go(func() {
		conn := w.idler.Conn()
		conn.SetTimeouts(0, answerTime)
		_ = conn.SetDeadline(time.Time{})
		dialer.WatchPeer(conn.NetConn(), maxProbes)
		_, err := conn.NetConn().Read(make([]byte, 1)) // only an error can arrive
		w.ended <- sessionEnd{err, time.Now(), true}
	})
}

// probe makes the kernel test the other session if the first one was reset. It returns how long to wait for its end.
func (w *Watchdog) probe() time.Duration {
	switch {
	case !w.first.reset():
		return atOnce
	case !w.first.idle:
		dialer.WatchPeer(w.idler.Conn().NetConn(), maxProbes)
		return probeTime
	}
	// While a statement is not acknowledged, the kernel sends no probe, and repeats the statement ever more rarely.
	// The long wait delays no shutdown, which never resets the idle session.
	dialer.WatchPeer(w.sleeper.Conn().NetConn(), maxProbes)
	return answerTime
}

// second waits for the other session after one has closed. It returns open if that session outlives limit.
func (w *Watchdog) second(ctx context.Context, limit time.Duration, open verdict.Ending) verdict.Ending {
	select {
	case end := <-w.ended:
		switch {
		case ctx.Err() != nil, w.first.reset() && (end.reset() || end.silent()): // as if it had timed out first
			return verdict.EndUnknown
		case closed(end.err) && end.at.Sub(w.first.at) <= atOnce:
			return verdict.EndCrash
		}
		return verdict.EndShutdown
	case <-time.After(limit):
		return open
	}
}

// closed reports whether the other side has closed a connection without an error packet.
func closed(err error) bool {
	for _, kind := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// Close ends both sessions.
func (w *Watchdog) Close() {
	for _, session := range []binlogClient{w.sleeper, w.idler} {
		if session.Client != nil {
			_ = session.Close()
		}
	}
	w.group.Wait()
}
