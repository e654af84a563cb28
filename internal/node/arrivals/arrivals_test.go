package arrivals

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/streamtest"
)

// TestRestoreToTime follows a MariaDB whose clock is 2.5 s slow, which the stream does not know.
func TestRestoreToTime(t *testing.T) { historytest.InBubble(t, testRestoreToTime) }

func testRestoreToTime(t *testing.T) {
	ctx, s := t.Context(), historytest.Empty(t)
	clock := func() time.Time { return time.Now().Add(-2500 * time.Millisecond) }
	m, arrive := follow(t, s, clock())
	var committed atomic.Int64
	r := New(slog.New(slog.DiscardHandler), catalogue.Catalogue{Stream: s},
		func() source.Status { return status(clock(), committed.Load()) })
	lead := func() (stop func()) {
		var running sync.WaitGroup
		ctx, cancel := context.WithCancel(ctx)
		running.Go(func() { _ = r.Run(ctx) })
		time.Sleep(2 * time.Second)
		return func() {
			cancel()
			running.Wait()
		}
	}
	// write returns the whole second in the middle between the beginning of a statement and its arrival.
	write := func(takes, delay time.Duration) time.Time {
		time.Sleep(10 * time.Second)
		began := clock()
		m.Time = uint32(began.Unix())
		time.Sleep(takes)
		n := committed.Add(1)
		time.Sleep(delay)
		arrive(n)
		time.Sleep(time.Second)
		return began.Add((takes + delay) / 2).Truncate(time.Second)
	}

	const long = 20 * time.Second
	write(0, 0)
	older := write(long, 0)
	stop := lead()
	slow := write(long, 0)
	timely := write(0, 0).Add(2 * time.Second)
	behind := write(0, long)
	stop()
	leaderless := write(long, 0)
	stop = lead()
	idle := clock().Add(3 * time.Second).Truncate(time.Second)
	time.Sleep(10 * time.Second)
	stop()
	stop = lead()
	write(0, 0)
	beforeStop := clock().Truncate(time.Second).Add(time.Second)
	m.Time = uint32(clock().Unix())
	arrive(committed.Add(1)) // too soon after the last one to be stored by itself
	time.Sleep(2 * time.Second)
	r.Flush(ctx)
	stop()
	time.Sleep(5 * time.Second)
	lead()()
	unread := write(long, 0)
	write(0, 0)

	for name, tc := range map[string]struct {
		to    time.Time
		last  string
		doubt bool
	}{
		"before the first leader":     {older, "0-7-2", true},
		"during a slow statement":     {slow, "0-7-2", false},
		"after its commit":            {slow.Add(long/2 + 2*time.Second), "0-7-3", false},
		"after a timely one":          {timely, "0-7-4", false},
		"while the link was behind":   {behind, "0-7-5", true},
		"between two leaders":         {leaderless, "0-7-6", true},
		"a new leader, and no commit": {idle.Add(8 * time.Second), "0-7-6", false},
		"after the last leader":       {unread, "0-7-9", true},
		"just before a planned stop":  {beforeStop, "0-7-8", false},
	} {
		p := plan(t, r.Binlog, tc.to)
		if p.Last.GTID != tc.last || (len(p.Doubts) > 0) != tc.doubt {
			t.Errorf("%s: the restore ends with %s, and has the doubts %v", name, p.Last.GTID, p.Doubts)
		}
	}
	place, err := r.Binlog.Find(ctx, stream.Target{Time: stream.At(slow)}) // as for a search and an undo
	if err != nil || place.Executed.Count() != 2 {
		t.Errorf("during a slow statement, Find returns %v, %v", place, err)
	}
}

// follow begins the binlog of a MariaDB. arrive appends the transaction with a number, at the time of m.
func follow(t *testing.T, s *stream.Stream, now time.Time) (m *binlogtest.Maria, arrive func(int64)) {
	ctx := t.Context()
	link, err := s.StartLink(ctx, stream.Source{ServerID: 7, Version: binlogtest.MariaVersion})
	must(t, err)
	feed, err := streamtest.NewFeed(link)
	must(t, err)
	must(t, feed.Rotate(ctx, "binlog.000001"))
	m = &binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 7, Checksum: binlog.ChecksumCRC32}}
	m.Time = uint32(now.Unix())
	must(t, feed.Append(ctx, m.Begin(make([]byte, stream.RunHeader), "binlog.000001")))
	return m, func(n int64) {
		g := gtid.GTID{SID: gtid.MariaSID(0, 7), GNO: n}
		must(t, feed.Append(ctx, m.Transaction(make([]byte, stream.RunHeader), g, 10)))
	}
}

// status describes the link to a source that has committed n transactions.
func status(clock time.Time, n int64) source.Status {
	var all gtid.Set
	if n > 0 {
		all.Add(gtid.GTID{SID: gtid.MariaSID(0, 7), GNO: n})
	}
	return source.Status{Reading: source.Reading{Clock: clock, Position: all.Position(), At: time.Now()}}
}

// plan returns the plan for a backup with the first transaction.
func plan(t *testing.T, b restore.Binlog, to time.Time) restore.Plan {
	t.Helper()
	moment := restore.Moment{Target: stream.Target{Time: stream.At(to)}}
	goal, err := restore.New(restore.Restorer{Binlog: b}).Locate(t.Context(), moment)
	must(t, err)
	backup, err := gtid.ParseAnySet("0-7-1")
	must(t, err)
	p, err := goal.From(t.Context(), backup, 1)
	must(t, err)
	return p
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
