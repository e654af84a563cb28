package fleet

import (
	"context"
	"errors"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
)

// RecordStart stores what the configuration of a MariaDB lacks, and returns that. It does nothing if
// kingbus has changed the server since its start.
func (f *Fleet) RecordStart(ctx context.Context, name string, c mysqlctl.Conn) (lacks string, err error) {
	lacks, fresh, err := c.Started(ctx)
	if err != nil || !fresh {
		return "", err
	}
	err = f.Store.Update(ctx, func(now *roster.Roster) (roster.Change, error) {
		value, was := meta.Encode(lacks), now.Values[roster.StartedPrefix+name]
		if !now.Manages(name) || string(was) == string(value) {
			return nil, nil
		}
		return roster.Change{roster.StartedPrefix + name: value}, nil
	})
	if err == nil {
		err = c.Remembered(ctx)
	}
	return lacks, err
}

// Change is dial.On for a function that may change the server. A MariaDB may have started since the
// leader's last check, and would no longer show its configuration after a change.
func (f *Fleet) Change(
	ctx context.Context, dial mysqlctl.Connector, server mysqlctl.Server, do func(mysqlctl.Conn) error,
) error {
	return dial.On(ctx, server, func(c mysqlctl.Conn) error {
		if c.MariaDB() {
			if _, err := f.RecordStart(ctx, server.Name, c); err != nil {
				return err
			}
		}
		return do(c)
	})
}

// NotSource returns a check for allowed: an error for the source, and otherwise the result of
// allowed. source returns the server_uuid of the source.
func NotSource(
	allowed func(context.Context) error, source func() string,
) func(ctx context.Context, uuid string) error {
	return func(ctx context.Context, uuid string) error {
		if err := allowed(ctx); err != nil {
			return err
		}
		if strings.EqualFold(uuid, source()) {
			return ErrSource
		}
		return nil
	}
}

// ErrSource is returned for the source if the operation is only for other servers.
var ErrSource = errors.New("it is the source")
