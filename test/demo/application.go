package demo

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/go-sql-driver/mysql"
)

// application is a connection to the current source, whichever server that is. The connection goes
// through a node. After it is lost, the application connects again.
type application struct{ db *sql.DB }

// patience is how long an application tries to reach the source.
const patience = 2 * time.Minute

// connect returns a new application. Applications use different nodes. If an application's node is
// down, it uses the next one.
func (d *demo) connect() (*application, error) {
	d.applications++
	node := d.applications
	cfg := mysql.NewConfig()
	cfg.User, cfg.Passwd, cfg.Net, cfg.Addr = appUser, d.password, "tcp", "kingbus"
	cfg.TLSConfig = "preferred"
	cfg.MultiStatements = true
	// The server may still be executing the last transaction of the lost connection. A new
	// connection waits until that has ended.
	cfg.Params = map[string]string{"@alone": fmt.Sprintf("GET_LOCK('application %d', 60)", node)}
	cfg.Logger = &mysql.NopLogger{} // the caller gets the error
	cfg.DialFunc = func(ctx context.Context, network, _ string) (net.Conn, error) {
		k := d.nodes[node%len(d.nodes)]
		conn, err := (&net.Dialer{}).DialContext(ctx, network, k.primary)
		if err != nil {
			node++
		}
		return conn, err
	}
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(1) // so that ROLLBACK uses the connection of the failed statement
	return &application{db}, nil
}

// exec runs statements. After an error, the rest of the transaction is rolled back.
func (a *application) exec(ctx context.Context, sql string) error {
	_, err := a.db.ExecContext(ctx, sql)
	if err != nil {
		_, _ = a.db.ExecContext(ctx, "ROLLBACK") // fails if the connection was lost, which has the same effect
	}
	return err
}

// change runs a statement until it succeeds. It may run twice.
func (a *application) change(ctx context.Context, sql string) error {
	return a.retry(ctx, func() error {
		err := a.exec(ctx, sql)
		if refusedWith(err, 1050, 1051, 1060, 1061, 1091) { // the first attempt has succeeded
			return nil
		}
		return err
	})
}

// progress returns how many transactions of a writer the source has, and the number of the last
// one.
func (a *application) progress(ctx context.Context, id int) (done, last int, err error) {
	err = a.retry(ctx, func() error {
		row := a.db.QueryRowContext(ctx, fmt.Sprintf("SELECT done, last FROM shop.writers WHERE id = %d", id))
		return row.Scan(&done, &last)
	})
	return done, last, err
}

// retry calls f until it succeeds. It gives up after patience, and after an error that is not
// temporary.
func (a *application) retry(ctx context.Context, f func() error) error {
	for began := time.Now(); ; {
		err := f()
		if err == nil || !temporary(err) || time.Since(began) > patience || !pause(ctx, redraw/10) {
			return err
		}
	}
}

// temporary reports whether a transaction can succeed when it is tried again. Any lost connection
// is temporary.
func temporary(err error) bool {
	var refused *mysql.MySQLError
	return !errors.As(err, &refused) || refusedWith(err,
		1205, 1213, // lock wait timeout, deadlock
		1053, 1290, 1836, 3100, // the server stops, or is read-only
	)
}

func refusedWith(err error, codes ...uint16) bool {
	var refused *mysql.MySQLError
	return errors.As(err, &refused) && slices.Contains(codes, refused.Number)
}
