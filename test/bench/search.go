package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/search"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/mysqltest"
)

// search compares `kingbus binlog search` with `mysqlbinlog -v | grep` on the same files. Then it
// compares the latency of commits with and without a running search.
func (b *bench) search(ctx context.Context) error {
	err := b.withSource(ctx, smallSet, func(src *origin) (err error) {
		k, err := b.newKingbus()
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, k.discard()) }()
		if _, err := b.ingestInto(ctx, k, src); err != nil {
			return err
		}
		b.memory.take()
		err = alternate(b.cfg.Runs,
			func() error { return b.searchSet(ctx, k, src, "by table", "--table bench.orders --kind update") },
			func() error { return b.searchSet(ctx, k, src, "by value", "--where @1=42") },
			func() error { return b.grepSet(ctx, src) })
		b.figures.add("memory", megabytes, b.memory.take())
		return err
	})
	if err != nil {
		return err
	}
	return b.commitsDuringSearch(ctx)
}

// command returns a run of a command of kingbus against the node.
func (k *kingbus) command(ctx context.Context, args ...string) *exec.Cmd {
	if k.settings != "" {
		args = append(args, "--config", k.settings)
	} else {
		args = append(args, "--admin-listen", k.admin, "--data-dir", k.dir)
	}
	return launch.Command(ctx, k.b.cfg.Kingbus, args...)
}

// timed runs a command, and returns how long it took. Its error has the command's messages.
func timed(cmd *exec.Cmd) (time.Duration, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	began := time.Now()
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd, err, stderr.String())
	}
	return time.Since(began), nil
}

// searchSet records how fast a node finds and prints all matches in a set.
func (b *bench) searchSet(ctx context.Context, k *kingbus, src *origin, name, filter string) (err error) {
	cmd := k.command(ctx, strings.Fields("binlog search --around=false --limit 0 "+filter)...)
	var out bytes.Buffer
	cmd.Stdout = &out
	f := flow{bytes: src.bytes}
	f.cpu, err = cpuDuring([]int{k.pid()}, func() (err error) {
		f.took, err = timed(cmd)
		return err
	})
	if err != nil {
		return err
	}
	if out.Len() == 0 {
		return fmt.Errorf("the search %s has found nothing", name)
	}
	f.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	b.recordFlow(name, f)
	return nil
}

// grepSet records how fast mysqlbinlog and grep find the updates of a table.
func (b *bench) grepSet(ctx context.Context, src *origin) error {
	var paths []string
	for _, name := range src.files {
		paths = append(paths, filepath.Join(src.dir, name))
	}
	f, err := grep(ctx, src.inst, paths, "### UPDATE `bench`.`orders`")
	if err == nil {
		f.bytes = src.bytes
		b.recordFlow("mysqlbinlog", f)
	}
	return err
}

// grep lets mysqlbinlog and grep count the lines with a text. mysqlbinlog prints no base64, which makes it faster.
func grep(ctx context.Context, inst *mysqltest.Instance, paths []string, text string) (f flow, err error) {
	from, to, err := os.Pipe()
	if err != nil {
		return f, err
	}
	decode := inst.Tool(ctx, "mysqlbinlog", append([]string{"-v", "--base64-output=DECODE-ROWS"}, paths...)...)
	count := exec.CommandContext(ctx, "grep", "-a", "-c", "-F", text)
	decode.Stdout, count.Stdin, count.Stdout, count.Env = to, from, new(bytes.Buffer), []string{"LC_ALL=C"}
	if err := errors.Join(count.Start(), from.Close()); err != nil {
		return f, errors.Join(err, to.Close())
	}
	f.took, err = timed(decode)
	if err := errors.Join(err, to.Close(), count.Wait()); err != nil {
		return f, err
	}
	for _, p := range []*os.ProcessState{decode.ProcessState, count.ProcessState} {
		f.cpu += p.UserTime() + p.SystemTime()
	}
	return f, nil
}

// moreRows writes about 10 MB of binlog. The table does not grow.
const moreRows = `SET cte_max_recursion_depth = 50000; INSERT INTO app.nowhere
	WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50000) SELECT i, REPEAT('x', 200) FROM n`

// commitsDuringSearch measures semi-sync commits through one node. In every second turn, that node searches.
func (b *bench) commitsDuringSearch(ctx context.Context) error {
	a := &arrangement{name: "one node", attach: b.withNodes(1)}
	return b.arranged(ctx, []*arrangement{a}, func() error {
		err := a.source.Exec(ctx, "CREATE TABLE app.nowhere (id INT, v TEXT) ENGINE = BLACKHOLE")
		for i := 0; i < 20 && err == nil; i++ {
			err = a.source.Exec(ctx, moreRows)
		}
		if err = errors.Join(err, b.folder.settle()); err != nil {
			return err
		}
		for range 2 * b.cfg.Runs {
			var without, with series
			for range b.commitSpan() / turnTime {
				alone, err := a.turn(ctx)
				if err != nil {
					return err
				}
				beside, err := a.turnWithSearch(ctx)
				if err != nil {
					return err
				}
				without, with = append(without, alone...), append(with, beside...)
			}
			for name, took := range map[string]series{"commit": without, "commit during a search": with} {
				b.figures.add(name+", p50", millis, took.median())
				b.figures.add(name+", p99", millis, took.quantile(0.99))
			}
		}
		return b.searchBesideCommits(ctx, a)
	})
}

// searchBesideCommits times the search for a value, while clients commit at a fixed rate.
func (b *bench) searchBesideCommits(ctx context.Context, a *arrangement) error {
	const clients, perSecond = 4, 500
	w, err := b.openCommitters(ctx, a.source, clients)
	if err != nil {
		return err
	}
	defer w.close()
	files, err := a.source.BinlogFiles(ctx)
	if err != nil {
		return err
	}
	var paths []string
	for _, f := range files {
		paths = append(paths, filepath.Join(a.source.DataDir, f.Name))
	}
	beside := func(name string, job func() (time.Duration, error)) func() error {
		return func() error {
			var commits series
			var ended atomic.Bool
			var writer errgroup.Group
			writer.Go(func() error {
				for {
					took, err := w.atRate(ctx, insertRow(smallRow), perSecond)
					commits = append(commits, took...)
					if err != nil || ended.Load() {
						return err
					}
				}
			})
			took, err := job()
			ended.Store(true)
			if err = errors.Join(err, writer.Wait()); err != nil {
				return err
			}
			b.figures.add("busy, "+name, millis, milliseconds(took))
			b.figures.add("busy, commit p99, "+name, millis, commits.quantile(0.99))
			return nil
		}
	}
	return alternate(b.cfg.Runs,
		beside("no search", func() (time.Duration, error) { return b.commitSpan(), sleep(ctx, b.commitSpan()) }),
		beside("kingbus", func() (time.Duration, error) {
			return timed(a.nodes[0].command(ctx, "binlog", "search", "--table", "app.nowhere", "--where", "@1=42"))
		}),
		beside("mysqlbinlog", func() (time.Duration, error) {
			f, err := grep(ctx, a.source, paths, "###   @1=42")
			return f.took, err
		}))
}

// turnWithSearch is a turn during which the node searches all rows for a value that none has.
func (a *arrangement) turnWithSearch(ctx context.Context) (series, error) {
	searching, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		var err error
		req := search.Request{Filter: search.Filter{Where: []string{"@1=0"}}}
		for err == nil {
			_, err = api.OpSearchBinlog.Call(searching, a.nodes[0].client(), req, nil)
		}
		ended <- err
	}()
	took, err := a.writer.commit(ctx, turnTime, smallRow)
	stop()
	if why := <-ended; !errors.Is(why, context.Canceled) {
		err = errors.Join(err, why)
	}
	return took, errors.Join(err, sleep(ctx, afterTurn))
}
