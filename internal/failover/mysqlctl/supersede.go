package mysqlctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kingbus/internal/mysql/wire"
)

// A statement that has timed out may still run, or still be on its way. Only the end of its session rules that out.
// So a session takes a user lock before its first change, and the next session ends the holder of that lock.

// supersede takes a user lock until the end of the session. It ends the previous holder, and waits for that. It calls
// allowed last, because a caller that has lost its right may have taken the lock after its successor.
func (c Conn) supersede(
	ctx context.Context, lock string, wait time.Duration, allowed func(context.Context) error,
) error {
	const take = "SELECT GET_LOCK('%[1]s', %[2]d) AS got, IS_USED_LOCK('%[1]s') AS holder"
	v, err := c.row(ctx, fmt.Sprintf(take, lock, 0))
	if err == nil {
		err = allowed(ctx)
	}
	if err != nil || v["got"] == "1" {
		return err
	}
	if v["holder"] != "" {
		err = c.exec(ctx, "KILL "+v["holder"])
	}
	if err != nil && !wire.IsCode(err, wire.ErNoSuchThread) {
		return err
	}
	if v, err = c.row(ctx, fmt.Sprintf(take, lock, int(wait.Seconds()))); err != nil || v["got"] != "1" {
		return cmp.Or(err, errors.New("the session of an earlier attempt has not ended yet"))
	}
	return allowed(ctx)
}

// Claim precedes Promote, and the reversal of a failed promotion. After it has returned nil, no statement of an
// earlier promotion can take effect. It waits only briefly, because no server may accept writes meanwhile.
func (c Conn) Claim(ctx context.Context, allowed func(context.Context) error) error {
	return c.supersede(ctx, "kingbus promotion", 2*time.Second, allowed)
}
