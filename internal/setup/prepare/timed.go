package prepare

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
)

// StatementTime is the default limit for one statement.
const StatementTime = 5 * time.Minute

var errNoResponse = errors.New("no response")

// Timed returns a Dialer whose statements fail after a limit, unless that is 0. While a statement is slow, another
// goroutine calls note to name it.
func Timed(dial mysqlctl.Dialer, limit time.Duration, note func(text string)) mysqlctl.Dialer {
	return func(ctx context.Context, s mysqlctl.Server) (_ mysqlctl.Client, err error) {
		c := timedClient{server: s.Name, limit: limit, note: note}
		ctx, end := c.watch(ctx, "the login") // which also sets variables of the session
		defer end()
		if c.Client, err = dial(ctx, s); err != nil {
			return nil, err
		}
		return c, nil
	}
}

type timedClient struct {
	mysqlctl.Client
	server string
	limit  time.Duration
	note   func(text string)
}

// Unwrap gives mysqlctl the client that can read parts of the binlog.
func (c timedClient) Unwrap() mysqlctl.Client { return c.Client }

func (c timedClient) Query(ctx context.Context, sql string) (*wire.Result, error) {
	ctx, end := c.watch(ctx, sql)
	defer end()
	return c.Client.Query(ctx, sql)
}

func (c timedClient) Exec(ctx context.Context, sql string) (wire.OK, error) {
	if strings.HasPrefix(sql, "CLONE INSTANCE ") { // a copy can take days, and MySQL ends one whose donor is silent
		return c.Client.Exec(ctx, sql)
	}
	ctx, end := c.watch(ctx, sql)
	defer end()
	return c.Client.Exec(ctx, sql)
}

func (c timedClient) ExecAll(ctx context.Context, statements ...string) error {
	ctx, end := c.watch(ctx, strings.Join(statements, "; "))
	defer end()
	return c.Client.ExecAll(ctx, statements...)
}

// secretPart matches the rest of a statement from where it can have a password.
var secretPart = regexp.MustCompile(`(?is)(IDENTIFIED|PASSWORD)\b.*`)

// watch returns the context for a statement, and the function to call after it.
func (c timedClient) watch(ctx context.Context, sql string) (_ context.Context, end func()) {
	shown := fmt.Sprintf("%.200s", secretPart.ReplaceAllString(sql, "$1 ..."))
	var cancel context.CancelFunc
	if c.limit > 0 {
		ctx, cancel = context.WithTimeoutCause(ctx, c.limit, Final(fmt.Errorf("%w within %s to %s. The server may "+
			"still run it: SHOW PROCESSLIST there shows what it waits for. If it only needs more time, raise "+
			"--statement-timeout", errNoResponse, c.limit, shown)))
	} else {
		ctx, cancel = context.WithCancel(ctx)
	}
	var noting sync.WaitGroup
	noting.Go(func() {
		for waited := noteEvery; notify.Pause(ctx, noteEvery); waited += noteEvery {
			c.note(fmt.Sprintf("%s has not responded for %s to %s", c.server, waited, shown))
		}
	})
	return ctx, func() {
		cancel()
		noting.Wait()
	}
}
