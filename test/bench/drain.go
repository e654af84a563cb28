package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/ledger"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/product"
)

// baseline is the commit of 0.10.0, whose drain did not wait for a pause between two pieces of work.
const baseline = "bb26936e"

// baselineSuffix ends the names of the figures of that release.
const baselineSuffix = ", 0.10.0"

// portLoad is what runs through the ports during a switchover. Each node has one writer with autocommit.
type portLoad struct {
	name string
	tls  wire.TLSMode
	// open is how long the transactions of one more client stay open. If it is 0, there is no such client.
	open time.Duration
}

// drain compares the pause of a switchover with that of the baseline.
func (b *bench) drain(ctx context.Context) (err error) {
	old, present := &trio{b: b, size: 2}, &trio{b: b, size: 2}
	defer func() { err = errors.Join(err, old.close(), present.close()) }()
	if err := errors.Join(ofBaseline((*trio).startKingbus)(old, ctx), present.startKingbus(ctx)); err != nil {
		return err
	}
	for _, load := range []portLoad{
		{"autocommit", wire.TLSDisabled, 0},
		{"autocommit with TLS", wire.TLSRequired, 0},
		{"short transactions", wire.TLSDisabled, 50 * time.Millisecond},
		{"idle transaction", wire.TLSDisabled, time.Hour},
	} {
		round := func(t *trio, name string) func() error {
			return func() error {
				pause, err := t.portPause(ctx, load)
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				b.figures.add(name, millis, pause)
				return t.settle(ctx)
			}
		}
		if err := alternate(b.rounds(9), round(present, load.name), round(old, load.name+baselineSuffix)); err != nil {
			return err
		}
	}
	return nil
}

// baselineBinary returns Config.Baseline, or builds 0.10.0 from the history of the clone.
func (b *bench) baselineBinary(ctx context.Context) (string, error) {
	if b.cfg.Baseline != "" {
		return filepath.Abs(b.cfg.Baseline)
	}
	root, err := product.FindRoot()
	if err != nil {
		return "", err
	}
	const build = `mkdir "$2" && cd "$2" && git -C "$0" archive "$1" | tar -x && ` +
		`CGO_ENABLED=0 go build -trimpath -o kingbus ./cmd/kingbus`
	tree := b.newDir("release")
	if out, err := exec.CommandContext(ctx, "sh", "-c", build, root, baseline, tree).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build 0.10.0: %w: %s; you can name its binary with --baseline", err, out)
	}
	return filepath.Join(tree, "kingbus"), nil
}

// portPause returns the longest pause that a switchover causes for any writer with autocommit, in ms.
func (t *trio) portPause(ctx context.Context, load portLoad) (pause float64, err error) {
	running, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	var id atomic.Int64
	id.Store(time.Now().UnixNano())
	start := func(k *kingbus, open time.Duration) *application {
		a, cfg := &application{servers: []*mysqltest.Instance{t.servers[0]}}, t.b.writerConfig(k.primary)
		cfg.TLSMode = load.tls
		clients.Go(func() {
			for sleep(running, retryPause) == nil {
				err := a.portSession(running, cfg, &id, open)
				a.mu.Lock()
				a.failure = err
				a.mu.Unlock()
			}
		})
		return a
	}
	if load.open > 0 {
		start(t.nodes[0], load.open)
	}
	var writers []*application
	for _, k := range t.nodes {
		writers = append(writers, start(k, 0))
	}
	began, err := writers[0].observe(ctx, func() error { return t.switchOver(ctx) })
	if err != nil {
		return 0, err
	}
	var receipts []receipt
	for _, a := range writers {
		err = errors.Join(err, a.await(ctx, 1, time.Now()))
		pause = max(pause, milliseconds(longestGap(a.receipts.All(), began)))
		receipts = append(receipts, a.receipts.All()...)
	}
	stop()
	rows, failed := t.servers[0].Query(ctx, "SELECT id FROM app.ledger")
	return pause, errors.Join(err, failed, ledger.Compare(receipts, rows, ledger.Want{Others: true}).Err())
}

// portSession commits over one connection until an error. Each transaction stays open for some time, unless that is 0.
func (a *application) portSession(
	ctx context.Context,
	cfg wire.ClientConfig,
	id *atomic.Int64,
	open time.Duration,
) error {
	c, err := wire.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	run := func(sql string) error {
		_, err := c.Exec(ctx, sql)
		return err
	}
	for {
		r := receipt{ID: id.Add(1), By: confirmer{a.servers[0]}, Sent: time.Now()}
		insert := fmt.Sprintf("INSERT INTO app.ledger VALUES (%d)", r.ID)
		if open == 0 {
			err = run(insert)
		} else {
			err = errors.Join(run("BEGIN"), run(insert), sleep(ctx, open), run("COMMIT"))
		}
		if err != nil {
			return err
		}
		a.receipts.Confirm(r)
	}
}
