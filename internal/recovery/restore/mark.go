package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/instance"
)

// mark adds doubts to the mark of an operator's server, which may be read-only. It keeps those of an earlier restore,
// because the replay may continue that one. A failure is a warning: the account of a replay need not create tables.
func mark(ctx context.Context, c mysqlctl.Conn, doubts []doubtmark.Entry) (warnings []string) {
	if len(doubts) == 0 {
		return nil
	}
	had, err := doubtmark.Read(ctx, c)
	shown, unknown := instance.Show(ctx, c, "SHOW GLOBAL VARIABLES LIKE 'super_read_only'")
	closed := instance.IsOn(shown["super_read_only"])
	if err = cmp.Or(err, unknown); err == nil && closed {
		err = c.ExecAll(ctx, instance.AllowWrites)
	}
	if err == nil {
		all := had.Doubts
		for _, d := range doubts {
			same := func(old doubtmark.Entry) bool { return old.Kind == d.Kind && slices.Equal(old.Tables, d.Tables) }
			if !slices.ContainsFunc(all, same) {
				all = append(all, d)
			}
		}
		err = doubtmark.Write(ctx, c, doubtmark.Mark{Restored: time.Now().UTC(), Doubts: all})
		if closed {
			err = cmp.Or(c.ExecAll(ctx, instance.RefuseWrites), err)
		}
	}
	if err == nil {
		return nil
	}
	return []string{fmt.Sprintf("the server will not remember these doubts: %v. That needs CREATE and DROP on the "+
		"schema mysql. If it becomes a replica, run `kingbus server compare` before any switchover", err)}
}
