package prepare

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
)

// slowServer needs an hour for each statement.
type slowServer struct{ mysqlctl.Client }

func (slowServer) Exec(ctx context.Context, _ string) (wire.OK, error) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Hour):
	}
	return wire.OK{}, context.Cause(ctx)
}

// noted is an Operator that keeps the notes.
type noted struct {
	Operator
	text string
}

func (n *noted) Note(text string) { n.text += text + "\n" }

// TestTimed: notes and errors name a slow statement without its password. Only a copy has no limit.
func TestTimed(t *testing.T) {
	for _, tc := range []struct {
		limit      time.Duration
		sql, shown string
		fails      bool
	}{
		{time.Minute, "SHOW MASTER STATUS", "SHOW MASTER STATUS", true},
		{time.Minute, "CREATE USER u IDENTIFIED BY 'secret'", "CREATE USER u", true},
		{0, "CHANGE MASTER TO MASTER_PASSWORD='secret'", "CHANGE MASTER", false},
		{time.Minute, "CLONE INSTANCE FROM u@h:1 IDENTIFIED BY 'secret'", "", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var notes noted
			dial := func(context.Context, mysqlctl.Server) (mysqlctl.Client, error) { return slowServer{}, nil }
			c, _ := Timed(dial, tc.limit, notes.Note)(t.Context(), mysqlctl.Server{})
			_, err := c.Exec(t.Context(), tc.sql)
			names := func(text string) bool {
				return strings.Contains(text, tc.shown) && !strings.Contains(text, "secret")
			}
			if errors.Is(err, errNoResponse) != tc.fails || !names(notes.text) || err != nil && !names(err.Error()) {
				t.Errorf("%s: got %v, after the notes %.200s", tc.sql, err, notes.text)
			}
		})
	}
}
