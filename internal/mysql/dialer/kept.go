package dialer

import (
	"context"
	"strconv"
	"sync"
	"time"

	"kingbus/internal/mysql/wire"
)

const (
	// keptPatience is how long a kept connection may take to respond, before a login replaces it.
	keptPatience = time.Second
	// Quota is the max_user_connections that the account of kingbus needs. Below it, the nodes keep no connection
	// that the link of the next leader may need.
	Quota = 20
)

// Kept holds a connection between regular checks, so that they need no login. The zero value keeps nothing
// until Open. The methods are safe for concurrent use.
type Kept struct {
	mu     sync.Mutex
	open   bool
	client *wire.Client
}

// Open lets k keep connections until Close.
func (k *Kept) Open() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open = true
}

// Close ends the kept connection. It is idempotent.
func (k *Kept) Close() {
	k.mu.Lock()
	k.open = false
	k.mu.Unlock()
	k.Drop()
}

// Drop ends the kept connection, so that the next check logs in.
func (k *Kept) Drop() { quit(k.swap(nil)) }

// Take returns the kept connection if it responds, or nil. The caller then owns it.
func (k *Kept) Take(ctx context.Context) *wire.Client {
	ctx, cancel := context.WithTimeout(ctx, keptPatience)
	defer cancel()
	c := k.swap(nil)
	if c != nil && c.Ping(ctx) != nil {
		_ = c.Close()
		return nil
	}
	return c
}

// Put takes over a connection after a check. It ends the connection if the check has failed, or if the
// account has few connections.
func (k *Kept) Put(ctx context.Context, c *wire.Client, failed error) {
	if failed == nil && canSpare(ctx, c) {
		c = k.swap(c)
	}
	quit(c)
}

// swap keeps c if k is open. It returns the connection that is not kept.
func (k *Kept) swap(c *wire.Client) *wire.Client {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.open || c == nil {
		c, k.client = k.client, c
	}
	return c
}

func canSpare(ctx context.Context, c *wire.Client) bool {
	res, err := c.Query(ctx, "SELECT @@max_user_connections")
	if err != nil || len(res.Rows) != 1 || len(res.Rows[0]) != 1 {
		return false
	}
	quota, err := strconv.Atoi(string(res.Rows[0][0]))
	return err == nil && (quota == 0 || quota >= Quota)
}

func quit(c *wire.Client) {
	if c != nil {
		_ = c.Quit() // the connection is closed in any case
	}
}
