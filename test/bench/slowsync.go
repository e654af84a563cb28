package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"kingbus/internal/mysql/wire"
)

// delays emulate a cloud.
type delays struct {
	prefix                      string // of the names of the figures
	sync, binlogSync, roundTrip time.Duration
}

var (
	equalSyncs = delays{"", time.Millisecond, time.Millisecond, zoneRoundTrip}
	// The sync of a file that grows also writes the journal of the file system, which needs a second flush. Redo
	// logs and segments are overwritten in place.
	slowBinlog = delays{"slow binlog, ", time.Millisecond, 2 * time.Millisecond, time.Millisecond}
	noDelays   = delays{}
)

func (b *bench) setDelays(d delays) {
	b.region.SetRoundTrip(d.roundTrip)
	for _, v := range b.volumes {
		v.setDelay(d.sync)
		v.setDelay(d.binlogSync, binlogFile)
	}
}

// slowSyncs measures commits in three zones, with slow syncs at all servers and nodes.
func (b *bench) slowSyncs(ctx context.Context) error {
	return b.inZones(func() error {
		return b.onVolumes(func() error {
			b.setDelays(noDelays)
			err := b.withTrio(ctx, startLedBy(0), func(ours *trio) error {
				return ours.withMySQLPeers(ctx, func(peers []peer) error {
					return b.withTrio(ctx, (*trio).startLone, func(lone *trio) error {
						return b.compareOnVolumes(ctx, peers, peer{name: "lone", trio: lone})
					})
				})
			})
			if err != nil {
				return err
			}
			return b.withMariaDBPeers(ctx, func(peers []peer) error { return b.compareOnVolumes(ctx, peers) })
		})
	})
}

// startLone starts a source without replicas.
func (t *trio) startLone(ctx context.Context) error {
	t.size = 1
	return t.launchReplicated(ctx)
}

// compareOnVolumes measures the peers with both sets of delays. The first peer is kingbus. The baselines only take
// part in the latency with a slow binlog.
func (b *bench) compareOnVolumes(ctx context.Context, peers []peer, baselines ...peer) error {
	defer b.setDelays(noDelays)
	ours, all := peers[0].trio, slices.Concat(peers, baselines)
	b.setDelays(equalSyncs)
	if err := ours.takeZoneTurns(ctx, "slow-syncs", sidesOf(peers, equalSyncs.prefix)...); err != nil {
		return err
	}
	b.setDelays(slowBinlog)
	if err := ours.takeZoneTurns(ctx, "slow-binlog", sidesOf(all, slowBinlog.prefix)...); err != nil {
		return err
	}
	if err := ours.recordRoundTrip(ctx, slowBinlog.prefix+"round trip"); err != nil {
		return err
	}
	var turns []func() error
	for _, p := range peers {
		turns = append(turns, func() error { return p.rateTurn(ctx, slowBinlog.prefix, manyWriters) })
		if p.withoutAppliers() {
			turns = append(turns, func() error { return p.pausedTurn(ctx, slowBinlog.prefix, manyWriters) })
		}
	}
	if err := alternate(2*b.cfg.Runs, turns...); err != nil {
		return err
	}
	// The leaders must stay where they are, despite the long delays of the probes.
	for _, p := range all {
		if p.trio.nodes == nil {
			continue
		}
		if _, err := p.trio.nodes[0].run(ctx, "", "config", "set", "leader-placement=off"); err != nil {
			return err
		}
	}
	for _, p := range all {
		if err := p.during(ctx, func() error { return p.probe(ctx) }); err != nil {
			return err
		}
	}
	return nil
}

// recordRoundTrip measures the round trip between two zones.
func (t *trio) recordRoundTrip(ctx context.Context, name string) error {
	var took [2]series
	for i := range took {
		w, err := t.b.openCommitters(ctx, t.servers[i], 1)
		if err != nil {
			return err
		}
		err = zoneSide{statements: ping}.turn(ctx, w[0], &took[i])
		w.close()
		if err != nil {
			return err
		}
	}
	t.b.figures.add(name, millis, took[1].median()-took[0].median())
	return nil
}

const (
	// probeDelay is so long that all else in a commit takes only a fraction of it.
	probeDelay = 40 * time.Millisecond
	// probeCommits is the number of commits with each delay. The fastest one counts, because the others may have
	// waited for a sync of a background thread.
	probeCommits = 3
)

// probe finds out for what a commit waits. It makes only some syncs or the network very slow, and divides the
// latency by that delay. It also verifies that the volumes get the syncs that the peer's settings demand.
func (p peer) probe(ctx context.Context) error {
	b := p.trio.b
	w, err := p.connect(ctx, 1)
	if err != nil {
		return err
	}
	defer w.close()
	probes := []struct {
		name string
		slow func()
		each float64 // what one delay counts for
	}{
		{"redo log", func() { b.volume(0).setDelay(probeDelay, redoFile) }, 1},
		{"binlog", func() { b.volume(0).setDelay(probeDelay, binlogFile) }, 1},
		{"other zones", func() {
			for zone := 1; zone < zoneCount; zone++ {
				b.volume(zone).setDelay(probeDelay)
			}
		}, 1},
		{"round trips", func() { b.region.SetRoundTrip(2 * probeDelay) }, 0.5},
	}
	b.takeSyncs()
	for _, probe := range probes {
		b.setDelays(noDelays)
		probe.slow()
		fastest, err := p.fastestCommit(ctx, w[0])
		if err != nil {
			return err
		}
		b.figures.add("waits, "+p.name+", "+probe.name, count, probe.each*float64(fastest/probeDelay))
	}
	syncs, commits := b.takeSyncs(), len(probes)*probeCommits
	b.say("  %s: %d commits; syncs of redo log, binlog, segments and others in each zone: %v", p.name, commits, syncs)
	return p.checkSyncs(syncs, commits)
}

// fastestCommit returns the lowest latency of single commits. After each, it lets all servers finish their syncs.
func (p peer) fastestCommit(ctx context.Context, c *wire.Client) (time.Duration, error) {
	fastest := time.Duration(math.MaxInt64)
	for range probeCommits {
		began := time.Now()
		if _, err := c.Exec(ctx, insertRow(smallRow)); err != nil {
			return 0, err
		}
		fastest = min(fastest, time.Since(began))
		if err := errors.Join(p.trio.catchUp(ctx), sleep(ctx, 3*probeDelay/2)); err != nil {
			return 0, err
		}
	}
	return fastest, nil
}

// zoneSyncs are the numbers of syncs, by zone and kind of file.
type zoneSyncs [zoneCount][fileKinds]int

// takeSyncs returns the syncs since the last call.
func (b *bench) takeSyncs() (all zoneSyncs) {
	for zone := range all {
		for k := range fileKinds {
			all[zone][k] = b.volume(zone).takeSyncs(k)
		}
	}
	return all
}

// checkSyncs returns an error if a process has not synced a file for single commits although it should, or the
// reverse. The comparison would then be unfair. Idle peers add a few syncs, so the limit is half of the commits.
func (p peer) checkSyncs(syncs zoneSyncs, commits int) error {
	var errs []error
	for zone := range p.trio.servers {
		for k, want := range map[fileKind]bool{
			redoFile: true, binlogFile: p.syncsBinlog(zone), segmentFile: p.trio.nodes != nil,
		} {
			if got := syncs[zone][k]; (2*got > commits) != want {
				errs = append(errs, fmt.Errorf("zone %d has %d syncs of the kind %q for %d commits, "+
					"which does not fit the settings", zone+1, got, k, commits))
			}
		}
	}
	return errors.Join(errs...)
}
