package bench

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/zones"
)

const (
	zoneCount     = 3
	zoneRoundTrip = 2 * time.Millisecond
	// zonePace is the time from the start of a transaction to that of the next one. It leaves two cores about
	// half idle. Otherwise, the sides would wait for the CPUs, which real zones do not share.
	zonePace = 10 * time.Millisecond
)

// inZones runs f with three zones. Each trio that starts meanwhile has a server and a node in each of them.
// The source is in the first zone.
func (b *bench) inZones(f func() error) (err error) {
	// The router sleeps in the kernel, and keeps one of Go's processors meanwhile.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 2))
	if b.region, err = zones.New(zoneCount, zoneRoundTrip); err != nil {
		return err
	}
	defer func() {
		b.region.Close()
		b.region = nil
	}()
	return f()
}

// zoneSide is a client in the source's zone, which repeats a transaction.
type zoneSide struct {
	name, address string
	statements    []string
	peer          *peer // has the settings for the client and its turns; nil if there are none
}

func (s zoneSide) connect(ctx context.Context, b *bench) (committers, error) {
	if s.peer != nil {
		return s.peer.connect(ctx, 1)
	}
	return b.connect(ctx, s.address, 1)
}

// The transactions of the sides.
var (
	ping          = []string{"DO 1"}
	oneRow        = []string{insertRow(smallRow)}
	tenStatements = slices.Concat([]string{"BEGIN"}, slices.Repeat(oneRow, 8), []string{"COMMIT"})
)

// zoneLatency measures the latency of commits in three zones.
func (b *bench) zoneLatency(ctx context.Context) error {
	return b.inZones(func() error {
		err := b.withTrio(ctx, startLedBy(0), func(ours *trio) error {
			if err := ours.compareRoutes(ctx); err != nil {
				return err
			}
			return ours.compareCommits(ctx)
		})
		if err != nil {
			return err
		}
		return b.withMariaDBPeers(ctx, func(peers []peer) error {
			return peers[0].trio.takeZoneTurns(ctx, "mariadb", sidesOf(peers, "")...)
		})
	})
}

// compareRoutes measures the ways from an application to the source, and the round trip between two zones.
func (t *trio) compareRoutes(ctx context.Context) error {
	proxy, address, err := t.startRecipe(ctx)
	if err != nil {
		return err
	}
	defer proxy.Kill()
	err = t.takeZoneTurns(ctx, "routes",
		zoneSide{"ten, direct", t.servers[0].Addr(), tenStatements, nil},
		zoneSide{"ten, node", t.nodes[0].primary, tenStatements, nil},
		zoneSide{"ten, HAProxy", address, tenStatements, nil},
		zoneSide{"ten, distant node", t.nodes[1].primary, tenStatements, nil},
		zoneSide{"ping, near", t.servers[0].Addr(), ping, nil},
		zoneSide{"ping, far", t.servers[1].Addr(), ping, nil})
	if err != nil {
		return err
	}
	all := t.b.figures
	all.add("round trip", millis, all["ping, far"].Values.median()-all["ping, near"].Values.median())
	return nil
}

// compareCommits measures commits beside the references, and then with the leader in another zone.
func (t *trio) compareCommits(ctx context.Context) error {
	source := t.servers[0].Addr()
	err := t.withMySQLPeers(ctx, func(peers []peer) error {
		return t.b.withTrio(ctx, (*trio).startSyncingReplica, func(replica *trio) error {
			return t.takeZoneTurns(ctx, "commits", sidesOf(append(peers, peer{name: "replica", trio: replica}), "")...)
		})
	})
	if err != nil {
		return err
	}
	if err := t.lead(ctx, 1); err != nil {
		return err
	}
	return t.takeZoneTurns(ctx, "distant", zoneSide{"distant leader", source, oneRow, nil})
}

// takeZoneTurns records the latency of each side, and the idle share of the cores during its turns. what
// names the profile.
func (t *trio) takeZoneTurns(ctx context.Context, what string, sides ...zoneSide) (err error) {
	b := t.b
	stop, err := b.profile(ctx, "zones-"+what, t.nodes[0].pid())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	if err := b.folder.settle(); err != nil {
		return err
	}
	clients := make([]*wire.Client, len(sides))
	for i, s := range sides {
		w, err := s.connect(ctx, b)
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		defer w.close()
		clients[i] = w[0]
	}
	for range b.cfg.Runs {
		took, idle := make([]series, len(sides)), make([]series, len(sides))
		for turn := range int(b.commitSpan()/turnTime) * len(sides) {
			i := turn % len(sides)
			err := sides[i].during(ctx, func() error {
				share, err := idleDuring(func() error { return sides[i].turn(ctx, clients[i], &took[i]) })
				idle[i].add(share)
				return errors.Join(err, sleep(ctx, afterTurn))
			})
			if err != nil {
				return err
			}
		}
		for i, s := range sides {
			b.figures.add(s.name, millis, took[i].median())
			b.figures.add(s.name+", p99", millis, took[i].quantile(0.99))
			b.figures.add(s.name+", idle", percent, idle[i].median())
		}
	}
	return nil
}

// during runs a turn with the settings of the side.
func (s zoneSide) during(ctx context.Context, turn func() error) error {
	if s.peer != nil {
		return s.peer.during(ctx, turn)
	}
	if err := turn(); err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	return nil
}

// turn adds the latencies of one turn to took.
func (s zoneSide) turn(ctx context.Context, c *wire.Client, took *series) error {
	for end := time.Now().Add(turnTime); time.Now().Before(end); {
		began := time.Now()
		for _, statement := range s.statements {
			if _, err := c.Exec(ctx, statement); err != nil {
				return err
			}
		}
		took.add(milliseconds(time.Since(began)))
		time.Sleep(zonePace - time.Since(began))
	}
	return nil
}

// zoneLoss measures the pause of an application's commits when the source's zone is lost.
func (b *bench) zoneLoss(ctx context.Context) error {
	const rounds = 3
	for _, l := range b.withBaseline([]loss{
		{name: "with the leader", start: startLedBy(0)},
		{name: "without the leader", start: startLedBy(1)},
		{name: "group", start: startGroup(fastestDetection)},
	}) {
		// Both sides probe once a second, so the rounds lose the zone at different times of that second.
		delay := rest
		err := b.repeat(l.name, rounds, func() (float64, error) {
			delay += time.Second / time.Duration(b.rounds(rounds))
			return b.loseZone(ctx, l.start, delay)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// loseZone starts a trio in new zones, and loses the first zone after a delay. It returns the pause of an
// application in the last zone.
func (b *bench) loseZone(ctx context.Context, start setUp, delay time.Duration) (pause float64, err error) {
	err = b.inZones(func() error {
		return b.withTrio(ctx, start, func(t *trio) (err error) {
			if err := sleep(ctx, delay); err != nil {
				return err
			}
			a := &application{b: b, servers: t.servers, habit: triesAll, zone: b.region.Zone(2), retry: zonePace}
			pause, err = a.pause(ctx, func() error {
				b.region.Zone(0).Lose()
				return nil
			})
			return err
		})
	})
	return pause, err
}
