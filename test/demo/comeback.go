package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kingbus/test/kit/mysqltest"
)

// former is a source that was killed, and does not replicate yet.
type former struct {
	*mysqltest.Instance
	// started is zero until the demo starts it again. back is closed when it replicates.
	started time.Time
	back    chan struct{}
}

func (f *former) state() string {
	if f.started.IsZero() {
		return "DOWN"
	}
	return "started again, not a replica yet"
}

// followFormer starts former sources again, as a supervisor would. It counts them as replicas when kingbus has made
// them such.
func (d *demo) followFormer(ctx context.Context) error {
	for i, f := range slices.Backward(d.former) {
		if f.started.IsZero() && !d.lost {
			f.started, f.back = time.Now(), make(chan struct{})
			d.view.notice("%s starts again, and nobody types a command", f.Name)
			d.work.Go(func() error { return f.restart(d.work.ctx) })
		}
		select {
		case <-f.back:
		default:
			continue
		}
		if err := d.watch.add(ctx, f.Instance); err != nil {
			return err
		}
		d.former, d.replicas = slices.Delete(d.former, i, i+1), append(d.replicas, f.Instance)
		d.chronicle.on = append(d.chronicle.on, "")
		s := d.watch.now()
		r := s.nodes[max(s.leader(), 0)].status.Rewinds
		if r != nil && r.Last.Server == f.Name && r.Last.Started.After(f.started) {
			d.view.notice("kingbus has rewound %s by %s without a confirmation", f.Name,
				transactions(r.Last.GTIDs.Count()))
		}
		d.view.notice("%s is back as a replica, %s after its start", f.Name, seconds(time.Since(f.started)))
	}
	return nil
}

// restart starts the server, and waits until it replicates or ctx ends.
func (f *former) restart(ctx context.Context) error {
	if err := f.Start(ctx); err != nil && ctx.Err() == nil {
		return fmt.Errorf("start %s again: %w", f.Name, err)
	}
	for pause(ctx, redraw) {
		row, _ := f.QueryRow(ctx, "SHOW REPLICA STATUS") // kingbus ends connections meanwhile
		if row["Replica_IO_Running"] == "Yes" {
			close(f.back)
			break
		}
	}
	return nil
}
