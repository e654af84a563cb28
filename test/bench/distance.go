package bench

import (
	"context"
	"fmt"
	"runtime"
	"time"
)

// distance measures three nodes whose links, also that to the source, have a delay. The reference
// has relays without delay, because the relays need CPU time, too.
func (b *bench) distance(ctx context.Context) error {
	// A relay that sleeps in the kernel keeps its processor for a while, which would delay the others.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(16, runtime.NumCPU())))
	var all []*relays
	for _, roundTrip := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond} {
		r := newRelays(ctx, roundTrip)
		defer r.close()
		all = append(all, r)
	}
	if err := b.distantCommits(ctx, all); err != nil {
		return err
	}
	return b.withSource(ctx, smallSet, func(src *origin) error {
		through := func(r *relays) func() error {
			return func() error {
				f, err := b.ingestCluster(ctx, src, r)
				if err == nil {
					b.recordFlow("ingest, "+r.name(), f)
				}
				return err
			}
		}
		return alternate(b.cfg.Runs, through(all[0]), through(all[2]))
	})
}

func (r *relays) name() string { return fmt.Sprintf("%d ms", r.roundTrip.Milliseconds()) }

// distantCommits records the latency of commits through each of the relays, and the expected one. The
// first relays have no delay.
func (b *bench) distantCommits(ctx context.Context, all []*relays) error {
	var arrangements []*arrangement
	for _, r := range all {
		arrangements = append(arrangements, &arrangement{name: r.name(), attach: b.withNodes(3, r)})
	}
	return b.arranged(ctx, arrangements, func() error {
		for range b.cfg.Runs {
			took, err := b.takeTurns(ctx, arrangements)
			if err != nil {
				return err
			}
			trips := make([]float64, len(all))
			for i, r := range all {
				if trips[i], err = r.measure(); err != nil {
					return err
				}
				b.figures.add("commit, "+r.name(), millis, took[i].median())
				if i > 0 {
					added := trips[i] - trips[0]
					b.figures.add("round trip, "+r.name(), millis, added)
					b.figures.add("expected, "+r.name(), millis, took[0].median()+2*added)
				}
			}
		}
		return nil
	})
}
