package source

import (
	"context"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
)

// Commits that wait for kingbus keep their connections, and can fill max_connections within a second.
// Only an acknowledgement frees one. So the link must not depend on a free connection.

// FullAdvice is the next step if a server has no free connection.
const FullAdvice = "log in there as an administrator, for whom one connection is reserved, and raise the limit: " +
	"SET GLOBAL max_connections = @@max_connections + 1000"

// IsFull reports whether a server has refused a login because it has no free connection.
func IsFull(err error) bool { return wire.IsCode(err, wire.ErConCount) }

// Administrator is an account that may use the connection which the source reserves.
type Administrator struct {
	// Host and Port are the address at which the account logs in.
	Host           string
	Port           uint16
	User, Password string
	// CA is that of dialer.Target.
	CA string
}

// apply returns cfg with the address and the account of a.
func (a Administrator) apply(cfg Config) Config {
	cfg.Host, cfg.Port = a.Host, a.Port
	cfg.User, cfg.ClearPassword = a.User, false
	cfg.target = dialer.Target{Purpose: dialer.Reserved, CA: a.CA}
	cfg.Password = func(context.Context) ([]byte, error) { return []byte(a.Password), nil }
	return cfg
}

const (
	// reservedTries is how often to ask for the reserved connection. Each login that the source refuses
	// occupies it for a moment, including the one that kingbus has just tried.
	reservedTries = 5
	reservedPause = 20 * time.Millisecond
)

// connect logs in for the link. If the source is full, it tries the reserved connection.
func (p *Puller) connect(ctx context.Context) (*wire.Client, error) {
	c, err := dialLink(ctx, &p.cfg)
	if !IsFull(err) {
		return c, err
	}
	if c = p.reserved(ctx); c == nil {
		return nil, fmt.Errorf("%w; %s", err, FullAdvice)
	}
	p.here().Warn("the source has reached max_connections; following it nevertheless", "using", "reserved connection")
	p.locked = true // the wait for the list of files could end this session: see errLocked
	return c, nil
}

// dialWithinQuota is dial for a check. It waits about a second if the account has no free connection,
// because the source counts a closed dump until it notices the end.
func dialWithinQuota(ctx context.Context, cfg *Config) (*wire.Client, error) {
	for pause := 5 * time.Millisecond; ; pause *= 2 {
		c, err := dial(ctx, cfg)
		if !wire.IsCode(err, wire.ErUserLimitReached, wire.ErTooManyUserConnections) || pause > time.Second ||
			!notify.Pause(ctx, pause) {
			return c, err
		}
	}
}

// reserved logs in as Config.Administrator. It returns nil if that fails.
func (p *Puller) reserved(ctx context.Context) *wire.Client {
	if p.cfg.Administrator == nil {
		return nil
	}
	admin := p.cfg.Administrator()
	if admin == nil {
		return nil
	}
	cfg := admin.apply(p.cfg)
	for try := 1; ; try++ {
		c, err := dial(ctx, &cfg)
		if err == nil {
			return c
		}
		if !IsFull(err) || try == reservedTries || !notify.Pause(ctx, reservedPause) {
			p.here().Debug("cannot use the reserved connection of the source", "error", err)
			return nil
		}
	}
}
