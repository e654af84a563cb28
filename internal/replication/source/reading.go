package source

import (
	"context"
	"strconv"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// Reading is the clock of a MariaDB, and how far its binlog went at that time. Do not change Position.
type Reading struct {
	Clock    time.Time
	Position gtid.Position
	// At is when this node got it. Its monotonic clock continues Clock, so the node's own time does not matter.
	At time.Time
}

const (
	askReading = "SELECT @@timestamp, @@GLOBAL.gtid_binlog_pos"
	// slowestReading limits the error of Reading.At.
	slowestReading = 500 * time.Millisecond
)

// read updates Status.Reading. It leaves the last one if the source refuses the query, or responds slowly.
func (a *asker) read(ctx context.Context) error {
	began := time.Now()
	rows, err := query(ctx, a.client, askReading)
	if err != nil && !wire.Alive(err) {
		return err
	}
	at := time.Now()
	if len(rows) != 1 || len(rows[0]) != 2 || at.Sub(began) > slowestReading {
		return nil
	}
	seconds, badClock := strconv.ParseFloat(string(rows[0][0]), 64)
	position, badPosition := gtid.ParsePosition(string(rows[0][1]))
	if badClock == nil && badPosition == nil && seconds > 0 && seconds < 1<<32 {
		a.p.update(func(st *Status) { st.Reading = Reading{time.UnixMicro(int64(seconds * 1e6)), position, at} })
	}
	return nil
}
