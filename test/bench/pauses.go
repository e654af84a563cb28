package bench

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// rest is the time between the end of a set-up and the loss of its source. A node limits how often it
// checks a source, so an earlier loss is a case of its own.
const rest = 3 * time.Second

// rounds returns the number of rounds of a case that usually has n.
func (b *bench) rounds(n int) int {
	if b.cfg.Rounds > 0 {
		return b.cfg.Rounds
	}
	if b.cfg.Quick {
		return (n + 4) / 5
	}
	return n
}

// repeat measures a pause in rounds, and records the results under a name.
func (b *bench) repeat(name string, n int, round func() (float64, error)) error {
	for i := range b.rounds(n) {
		pause, err := round()
		if err != nil {
			return fmt.Errorf("%s, round %d: %w", name, i+1, err)
		}
		b.figures.add(name, millis, pause)
	}
	return nil
}

// leader measures the pause of an application's commits when another node becomes the leader.
func (b *bench) leader(ctx context.Context) error {
	return b.withTrio(ctx, (*trio).startKingbus, func(t *trio) error {
		for _, c := range []struct {
			name  string
			event func(leader *kingbus) error
		}{
			{"transfer", func(k *kingbus) error { return k.transfer(ctx, t.nodes.after(k)) }},
			{"SIGTERM", func(k *kingbus) error { return k.stop(true) }},
			{"kill", func(k *kingbus) error { return k.stop(false) }},
		} {
			err := b.repeat(c.name, 7, func() (float64, error) { return t.changeLeader(ctx, c.event) })
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// changeLeader returns the pause that an event at the leader causes. All nodes run again on return.
func (t *trio) changeLeader(ctx context.Context, event func(leader *kingbus) error) (float64, error) {
	leader, err := t.nodes.leader(ctx)
	if err != nil {
		return 0, err
	}
	pause, err := t.pause(ctx, movesOn, func() error { return event(leader) })
	if err != nil {
		return 0, err
	}
	if leader.proc == nil {
		if err := leader.start(t.servers[0].Addr()); err != nil {
			return 0, err
		}
	}
	return pause, t.settle(ctx)
}

// switchover measures the pause of an application's commits during a planned change of the source.
func (b *bench) switchover(ctx context.Context) error {
	return b.withTrio(ctx, (*trio).startKingbus, func(t *trio) error {
		for h, name := range []string{movesOn: "moves on", startsOver: "starts over"} {
			err := b.repeat(name, 5, func() (float64, error) {
				pause, err := t.pause(ctx, habit(h), func() error { return t.switchOver(ctx) })
				if err != nil {
					return 0, err
				}
				return pause, t.settle(ctx)
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// loss is a way to lose the source.
type loss struct {
	name   string
	rounds int
	start  setUp
	// switched is whether a switchover has just ended. frozen is whether the source gets SIGSTOP
	// instead of SIGKILL.
	switched, frozen bool
}

// failover measures the pause of an application's commits when kingbus replaces a lost source.
func (b *bench) failover(ctx context.Context) error {
	start := (*trio).startKingbus
	return b.losses(ctx, b.withBaseline([]loss{
		{name: "killed", rounds: 5, start: start},
		{name: "killed after a switchover", rounds: 3, start: start, switched: true},
		{name: "frozen", rounds: 3, start: start, frozen: true},
	}))
}

// withBaseline repeats the first loss with 0.10.0, if Config.Baseline names its binary.
func (b *bench) withBaseline(all []loss) []loss {
	if b.cfg.Baseline == "" {
		return all
	}
	old := all[0]
	old.name, old.start = old.name+baselineSuffix, ofBaseline(old.start)
	return slices.Insert(all, 1, old)
}

// losses measures each loss. Each round has new servers, because a lost source can have errant
// transactions.
func (b *bench) losses(ctx context.Context, all []loss) error {
	for _, l := range all {
		err := b.repeat(l.name, l.rounds, func() (pause float64, err error) {
			err = b.withTrio(ctx, l.start, func(t *trio) (err error) {
				pause, err = t.lose(ctx, l)
				return err
			})
			return pause, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// lose returns the pause that the loss of the source causes.
func (t *trio) lose(ctx context.Context, l loss) (float64, error) {
	var err error
	if l.switched {
		err = t.switchOver(ctx)
	} else if t.nodes != nil {
		err = sleep(ctx, rest)
	}
	if err != nil {
		return 0, err
	}
	return t.pause(ctx, movesOn, func() error {
		if l.frozen {
			t.servers[0].Pause()
		} else {
			t.servers[0].Kill()
		}
		return nil
	})
}
