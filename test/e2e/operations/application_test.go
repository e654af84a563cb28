package operations

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// writer is an application. It never closes a connection whose commit waits, so it sees even a late confirmation.
type writer struct {
	*applications
	address string
	via     *rig.Node // the node whose primary-listen is at address; nil for a direct client
	random  *rand.Rand
}

// connection is a session of a writer.
type connection struct {
	*mysqltest.Session
	id string
	to *server
}

// MariaDB prints its GTID state in any order from ten entries on.
const domains, serverIDs = 12, 3

// Errors of a read-only server.
const (
	errReadOnly            = 1290
	errReadOnlyTransaction = 1792
)

func isReadOnly(err error) bool {
	refusal, ok := errors.AsType[*mysqltest.SQLError](err)
	return ok && (refusal.Code == errReadOnly || refusal.Code == errReadOnlyTransaction)
}

// run writes until ctx ends. It keeps its connection while the server is read-only.
func (w writer) run(ctx context.Context) {
	for ; ctx.Err() == nil; rig.Pause(ctx, slowPace/2) {
		c, err := w.connect(ctx)
		if err != nil {
			w.failed(w.via, err)
			continue
		}
		for ctx.Err() == nil && (err == nil || isReadOnly(err)) {
			w.mu.Lock()
			pace := max(w.pace, fastPace)
			w.mu.Unlock()
			rig.Pause(ctx, rig.Between(w.random, 0, 2*pace))
			err = w.insert(ctx, c)
		}
		w.failed(w.via, err)
		_ = c.Close() // never fails
	}
}

func (w writer) connect(ctx context.Context) (connection, error) {
	session, err := w.servers[0].SessionAt(ctx, w.address, application)
	if err != nil {
		return connection{}, err
	}
	rows, err := session.Query(ctx, "SELECT CONNECTION_ID(), @@GLOBAL.server_id")
	if err != nil || len(rows) == 0 {
		return connection{}, errors.Join(errors.New("the server is not known"), err, session.Close())
	}
	i := slices.IndexFunc(w.servers, func(s *server) bool { return strconv.Itoa(int(s.ServerID)) == rows[0][1] })
	return connection{session, rows[0][0], w.servers[i]}, nil
}

func (w writer) insert(ctx context.Context, c connection) error {
	id, limit := w.begin()
	if id == 0 {
		return nil
	}
	row := commit{ID: id, By: origin{c.to, w.via}, Sent: time.Now()}
	sql := fmt.Sprintf("INSERT INTO d.t VALUES (%d)", id)
	if c.to.Server.Flavour.MariaDB() { // no two servers use the same server id
		origin := c.to.ServerID + 100_000*w.random.Uint32N(serverIDs)
		sql = fmt.Sprintf("SET gtid_domain_id = %d, server_id = %d; %s", w.random.IntN(domains), origin, sql)
	}
	if limit > 0 {
		defer w.cancelAfter(ctx, c, limit)()
	}
	err := c.Exec(ctx, sql)
	w.end(row, err)
	return err
}

// cancelAfter works like the query timeout of Connector/J. Unless stop is called in time, it sends KILL QUERY over
// a new connection to the same address.
func (w writer) cancelAfter(ctx context.Context, c connection, limit time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	timer := time.AfterFunc(limit, func() {
		defer close(ended)
		if other, err := w.connect(ctx); err == nil {
			w.done.add(string(timeouts) + ", KILL QUERY sent")
			_ = other.Exec(ctx, "KILL QUERY "+c.id) // the session may be gone
			_ = other.Close()                       // never fails
		}
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-ended
		}
	}
}
