// Package demo shows kingbus at work. It starts a real MySQL source, a cluster of kingbus and real
// MySQL replicas on this machine. Applications write to the source through kingbus. The demo kills
// the leader of kingbus, which it restarts, and then the source, which kingbus replaces. Then it
// deletes all rows of a table, finds that mistake, and undoes it. In the end it compares all servers.
//
// Everything listens on loopback and uses temporary folders, which Run removes. If the process is
// killed, the kernel kills the servers (PDEATHSIG), and small helpers remove the folders.
//
// kingbus runs as a user would run it: the built program, with flags and password files. The demo
// reads its state from the HTTP API. It queries source and replicas with MySQL's own client.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// Errors of Run that callers can check for. Any other error means that something could not be
// started, or failed later.
var (
	// ErrNotEqual is wrapped if a replica lacks something, or differs from the source.
	ErrNotEqual = errors.New("source and replica are NOT equal")
	// ErrInterrupted is returned if the context ended before the comparison.
	ErrInterrupted = errors.New("interrupted before source and replica were compared")
	// ErrUsage is wrapped if a setting is wrong.
	ErrUsage = errors.New("wrong setting")
)

// Config defines what to show. Kingbus, Nodes, Replicas, Rate, Writers and Out are required.
type Config struct {
	// Kingbus is the path of the program.
	Kingbus string
	// Duration is how long to write before source and replicas are compared. 0 writes until the
	// context ends, and compares nothing.
	Duration time.Duration
	// Nodes is the number of nodes, up to MaxNodes. Replicas is the number of MySQL servers that
	// replicate from them. The first one follows the leader, the others follow other nodes.
	Nodes, Replicas int
	// Kill kills the leader with SIGKILL after a third of Duration and, if there are several nodes
	// and replicas, the source after two thirds. If KillEvery is not 0, the leader is killed at
	// this interval instead, and the source never.
	Kill      bool
	KillEvery time.Duration
	// Rate is the number of transactions per second, of all writers together.
	Rate int
	// Writers is the number of connections that write.
	Writers int
	// Record is an SVG file for a recording. If empty, nothing is recorded.
	Record string
	// Pictures is a folder for pictures of the status. With it, Run only takes the pictures.
	Pictures string
	// Out is where everything is shown. On a terminal a table is redrawn in place. Otherwise a line
	// is written every few seconds.
	Out io.Writer
}

// Limits of the settings.
const (
	MaxRate     = 20_000
	MaxWriters  = 64
	MaxNodes    = 7
	MaxReplicas = 8
)

func (c *Config) check() error {
	switch {
	case c.Rate < 1 || c.Rate > MaxRate:
		return fmt.Errorf(
			"%w: a rate of %d transactions per second, it must be from 1 to %d",
			ErrUsage,
			c.Rate,
			MaxRate,
		)
	case c.Writers < 1 || c.Writers > MaxWriters:
		return fmt.Errorf("%w: %d writers, there must be from 1 to %d", ErrUsage, c.Writers, MaxWriters)
	case c.Nodes < 1 || c.Nodes > MaxNodes:
		return fmt.Errorf("%w: %d nodes, there must be from 1 to %d", ErrUsage, c.Nodes, MaxNodes)
	case c.Replicas < 1 || c.Replicas > MaxReplicas:
		return fmt.Errorf("%w: %d replicas, there must be from 1 to %d", ErrUsage, c.Replicas, MaxReplicas)
	case c.KillEvery < 0:
		return fmt.Errorf("%w: to kill every %v", ErrUsage, c.KillEvery)
	case c.Duration < 0:
		return fmt.Errorf("%w: a duration of %v, it must not be negative", ErrUsage, c.Duration)
	}
	path, err := filepath.Abs(c.Kingbus)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return fmt.Errorf("%w: the program kingbus: %w; build it with `make`, or name it with --kingbus", ErrUsage, err)
	}
	c.Kingbus = path
	return nil
}

const (
	// stopGrace is how long kingbus may take to stop.
	stopGrace = 10 * time.Second
	// catchUp is how long the demo waits for missing transactions, after the end of writing, while
	// none arrives.
	catchUp = 30 * time.Second
	// redraw is how often the state is sampled, and drawn on a terminal.
	redraw = 250 * time.Millisecond
	// lineEvery is how often the state is written without a terminal.
	lineEvery = 5 * time.Second
)

// Run runs the demo until its time is over or ctx ends. Only after a failure it leaves something
// behind, the logs. With a duration, it returns nil only if source and replicas were found equal.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.check(); err != nil {
		return err
	}
	d := newDemo(cfg)
	err := d.start(ctx)
	switch {
	case err != nil:
	case cfg.Pictures != "":
		err = d.cause(d.takePictures(ctx))
	default:
		err = d.run(ctx)
	}
	interrupted := ctx.Err() != nil && !errors.Is(err, ErrNotEqual)
	if interrupted && err == nil && cfg.Duration > 0 || interrupted && err != nil {
		err = ErrInterrupted // other errors are consequences of this one
	}
	if err != nil && !interrupted {
		err = d.blame(err)
		d.keepLogs()
	}
	if err == nil && cfg.Record != "" {
		err = d.view.film.save(cfg.Record)
	}
	d.view.progress("stopping and removing everything")
	err = errors.Join(err, d.close())
	d.view.clear()
	return err
}

// demo is a running demo. start sets the fields in their order.
type demo struct {
	cfg  Config
	view *view

	folder   folder
	all      []*mysqltest.Instance // all MySQL servers, also a source that was lost
	source   *mysqltest.Instance   // the current one
	nodes    []*kingbus
	password string                // of all accounts
	replicas []*mysqltest.Instance // without the source
	console  string                // address of the console, logged in
	// newConsole is the script that prints another such address.
	newConsole string

	// work has the goroutines that run kingbus, write, and measure. close ends it and waits for
	// them.
	work struct {
		ctx    context.Context
		cancel context.CancelFunc
		*errgroup.Group
	}
	watch        *watcher
	chronicle    *chronicle
	lastLine     time.Time // when the state was last written without a terminal
	written      sample    // when writing ended
	lost         bool      // no application has written since the source failed
	broken       time.Time // the last time when no node led, or the source was down
	former       []*former
	changing     sync.Mutex                             // held during DDL
	pauses       struct{ leader, source time.Duration } // the longest time without a write after such a failure
	pause        *time.Duration                         // the same for the last failure; nil when it is known
	writers      []*writer
	applications int // number of kills so far
	outage       outage
	writing      struct {
		stop context.CancelFunc // ends the writers between two transactions
		done sync.WaitGroup
	}
}

func newDemo(cfg Config) *demo {
	d := &demo{cfg: cfg, view: newView(cfg.Out)}
	if cfg.Record != "" {
		d.view.film = &recording{}
	}
	return d
}

// start starts source, kingbus and replicas. The caller calls close, also after an error.
func (d *demo) start(ctx context.Context) (err error) {
	var inner context.Context
	inner, d.work.cancel = context.WithCancel(ctx)
	d.work.Group, d.work.ctx = errgroup.WithContext(inner)
	if d.folder.Folder, err = child.NewFolder("", "kingbus-demo-"); err != nil {
		return err
	}
	if d.password, err = d.folder.newPassword(); err != nil {
		return err
	}
	if d.source, err = d.launch(ctx, semiSyncArgs()...); err != nil {
		return err
	}
	d.view.progress("starting kingbus")
	if d.nodes, err = newNodes(d.cfg, d.folder, d.source.Addr(), d.view.notice); err != nil {
		return err
	}
	for _, k := range d.nodes {
		d.work.Go(func() error { return k.run(d.work.ctx) })
	}
	for _, k := range d.nodes {
		if err := k.awaitReady(d.work.ctx); err != nil {
			return d.cause(err)
		}
	}
	if err := d.fillSource(ctx); err != nil {
		return err
	}
	for _, node := range d.placeReplicas(ctx) {
		inst, err := d.launch(ctx)
		if err != nil {
			return err
		}
		d.replicas = append(d.replicas, inst)
		if err := d.startReplica(ctx, inst, node); err != nil {
			return err
		}
	}
	if err := d.manageServers(ctx); err != nil {
		return err
	}
	if d.watch, err = newWatcher(ctx, d); err != nil {
		return err
	}
	d.chronicle = newChronicle(len(d.nodes), len(d.replicas))
	if err := d.writeScripts(ctx); err != nil {
		return err
	}
	return d.startWriting(d.work.ctx)
}

// servers returns the MySQL servers that should run: the source and its replicas.
func (d *demo) servers() []*mysqltest.Instance {
	return append([]*mysqltest.Instance{d.source}, d.replicas...)
}

// cause returns the error of the goroutine that ended the work, if there is one. err is then only a
// consequence.
func (d *demo) cause(err error) error {
	if err != nil && d.work.ctx.Err() != nil {
		d.work.cancel()
		if first := d.work.Wait(); first != nil {
			return first
		}
	}
	return err
}

// blame adds the name of a MySQL server that has died. Later errors only mention lost connections.
func (d *demo) blame(err error) error {
	for _, inst := range d.replicas {
		if !inst.Running() {
			err = fmt.Errorf("the replica %s has died, and the demo restarts only kingbus: %w", inst.Name, err)
		}
	}
	return err
}

// close stops and removes everything that start has made. It is idempotent.
func (d *demo) close() error {
	var errs []error
	d.stopWriting()
	if d.work.cancel != nil {
		d.work.cancel()
		_ = d.work.Wait() // run has already returned the error
	}
	if d.watch != nil {
		d.watch.close()
	}
	errs = append(errs, closeAll(d.all))
	if d.folder.Folder != nil {
		errs = append(errs, d.folder.Remove())
	}
	return errors.Join(errs...)
}

// closeAll closes all servers in parallel, because each removes many files.
func closeAll(servers []*mysqltest.Instance) error {
	errs := make([]error, len(servers))
	var g sync.WaitGroup
	for i, inst := range servers {
		g.Go(func() { errs[i] = inst.Close() })
	}
	g.Wait()
	return errors.Join(errs...)
}
