package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/verdict"
)

// Witness tells a crash of a server from its shutdown. It has two sessions: one sleeps in a statement,
// and the other is idle.
//
// At kill -9, both connections close at once without an error. At SIGTERM, MySQL 8.0, 8.4 and 9.7 end
// the statement with error 1053, and keep the idle session for at least 2 s. A proxy that dies also
// closes both, so only a direct connection can show a crash.
type Witness struct {
	// Direct reports that the server sees the address and port of this side's sockets.
	Direct bool

	sleeper, idler binlogClient
	group          sync.WaitGroup
}

const (
	// witnessSleep must end within answerTime. DO SLEEP and SELECT SLEEP would report success at a
	// shutdown. It sleeps only once, so a server that was frozen answers as soon as it runs again. A second
	// sleep would let the witnesses of all nodes time out together, at a server that works.
	witnessSleep = "SELECT /* kingbus watches for a shutdown */ 1 FROM (SELECT 5 AS s UNION SELECT 0) a WHERE SLEEP(s)"
	// atOnce is how far apart the two connections may close in a crash.
	atOnce = time.Second
)

// errFull is returned if a session has got the connection that MySQL reserves for administrators.
var errFull = errors.New("the server has reached max_connections")

// Witness opens the sessions of a Witness. d must connect over a Network.
func (d Dialer) Witness(ctx context.Context, s Server) (*Witness, error) {
	w := &Witness{Direct: true}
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
	return w, nil
}

func (w *Witness) prepare(ctx context.Context, session binlogClient, s Server) error {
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
	return c.exec(ctx, "SET SESSION wait_timeout = 31536000, SESSION long_query_time = 3600")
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
// answerTime. The other session stays open until Close. Wait may be called once.
func (w *Witness) Wait(ctx context.Context) verdict.Ending {
	ended := make(chan error, 2)
	w.group.Go(func() {
		var err error
		for err == nil || wire.IsCode(err, wire.ErQueryInterrupted) {
			_, err = w.sleeper.Query(ctx, witnessSleep)
		}
		ended <- err
	})
	w.group.Go(func() {
		conn := w.idler.Conn()
		conn.SetTimeouts(0, answerTime)
		_ = conn.SetDeadline(time.Time{})
		_, err := conn.NetConn().Read(make([]byte, 1)) // only an error can arrive
		ended <- err
	})
	first := <-ended
	ending := verdict.EndShutdown
	switch {
	case ctx.Err() != nil:
		return verdict.EndUnknown
	case wire.IsCode(first, wire.ErServerShutdown):
	case !w.Direct || !closed(first):
		return verdict.EndUnknown
	default:
		select {
		case second := <-ended:
			if closed(second) {
				ending = verdict.EndCrash
			}
		case <-time.After(atOnce):
		}
	}
	if ending == verdict.EndShutdown && w.sleeper.MariaDB() { // it confirms no waiting commit
		return verdict.EndUnknown
	}
	return ending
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
func (w *Witness) Close() {
	for _, session := range []binlogClient{w.sleeper, w.idler} {
		if session.Client != nil {
			_ = session.Close()
		}
	}
	w.group.Wait()
}
