package mysqltest

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/go-sql-driver/mysql"
)

// Session is a connection that stays open between statements. Transactions, variables and
// temporary tables persist. Its methods may be used from several goroutines, and one call runs at a
// time. Every call fails after the connection was lost, or after a context was cancelled while a
// statement ran.
type Session struct {
	name string

	mu sync.Mutex
	c  *connection // nil after Close
}

// Session opens a connection of root. The caller has to Close it.
func (i *Instance) Session(ctx context.Context) (*Session, error) {
	c, err := i.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("mysqltest: session on %s: %w", i.Name, err)
	}
	return &Session{name: i.Name, c: c}, nil
}

// SessionAs opens a TCP connection of an account, as an application does. The caller has to Close it.
func (i *Instance) SessionAs(ctx context.Context, u User) (*Session, error) {
	return i.SessionAt(ctx, i.Addr(), u)
}

// SessionAt is SessionAs through another address, such as that of a proxy.
func (i *Instance) SessionAt(ctx context.Context, address string, u User) (*Session, error) {
	cfg := mysql.NewConfig()
	cfg.User, cfg.Passwd, cfg.Net, cfg.Addr = u.Name, u.Password, "tcp", address
	cfg.DialFunc = i.dial
	c, err := i.connectWith(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("mysqltest: session of %s on %s: %w", u.Name, i.Name, err)
	}
	return &Session{name: i.Name, c: c}, nil
}

// Exec is Instance.Exec over the connection of the session. After an error, a transaction that the
// statements have begun is still open.
func (s *Session) Exec(ctx context.Context, sql string) error {
	_, err := s.Query(ctx, sql)
	return err
}

// Query is Instance.Query over the connection of the session.
func (s *Session) Query(ctx context.Context, sql string) ([][]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c == nil {
		return nil, fmt.Errorf("%s: session: %w", s.name, os.ErrClosed)
	}
	return s.c.query(ctx, sql)
}

// Close ends the connection; an open transaction is rolled back. It is idempotent.
func (s *Session) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.c != nil {
		s.c.close()
		s.c = nil
	}
	return nil
}
