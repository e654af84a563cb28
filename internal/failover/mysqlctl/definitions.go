package mysqlctl

import (
	"context"
	"time"

	"kingbus/internal/mysql/instance"
)

// MissingAt logs in to a source and its replica, and returns the result of instance.MissingAt.
func (d Dialer) MissingAt(ctx context.Context, source, replica Server, limit time.Duration) (m instance.Missing) {
	err := d.On(ctx, source, func(from Conn) error {
		return d.On(ctx, replica, func(to Conn) error {
			m = instance.MissingAt(ctx, from, to, limit)
			return nil
		})
	})
	if err != nil {
		m.Unknown = err.Error()
	}
	return m
}
