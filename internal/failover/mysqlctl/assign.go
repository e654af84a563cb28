package mysqlctl

import (
	"context"
	"fmt"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// TryValue returns an error if the server does not know a value, such as the name of a time zone. It changes only
// the session, so the caller must not reuse the connection.
func (c Conn) TryValue(ctx context.Context, a health.Assignment) error {
	return c.exec(ctx, "SET SESSION "+a.Name+" = "+instance.Literal(a.Value))
}

// Assign sets a global variable, for good if the server can do that. st is the state of the server.
func (c Conn) Assign(ctx context.Context, st instance.State, a health.Assignment) error {
	if err := c.exec(ctx, st.Set(a.Name, instance.Literal(a.Value))); err != nil {
		return fmt.Errorf("set %s: %w", a.Name, err)
	}
	return nil
}
