package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"kingbus/test/kit/mysqltest"
)

// changesPerTable is the number of transactions after the backup, for each table.
const changesPerTable = 2000

// restore compares the time until a server has the newest moment: with `kingbus restore --into`, and
// with a dump and `mysqlbinlog | mysql`.
func (b *bench) restore(ctx context.Context) error {
	return b.withBackup(ctx, func(u *backedUp) error {
		r := &restoring{backedUp: u, dump: b.newDir("dump")}
		if err := r.prepare(ctx); err != nil {
			return err
		}
		return alternate(b.cfg.Runs,
			func() error { return r.measure(ctx, "kingbus", r.fromBackup) },
			func() error { return r.measure(ctx, "dump", r.fromDump) })
	})
}

// restoring has what both kinds of restore need.
type restoring struct {
	*backedUp
	dump   string
	binlog []string // paths of the source's files
	want   string   // checksums of its tables
}

func asRoot(ctx context.Context, inst *mysqltest.Instance, tool string, args ...string) *exec.Cmd {
	return inst.Tool(ctx, tool, append([]string{"--user=root", "--socket=" + inst.Socket}, args...)...)
}

// prepare makes the dump and the transactions after it. Then it stops the source.
func (r *restoring) prepare(ctx context.Context) error {
	_, err := timed(asRoot(ctx, r.source, "mysqldump", "--single-transaction", "--set-gtid-purged=ON",
		"--result-file="+r.dump, "--databases", "shop"))
	if err != nil {
		return err
	}
	var sql strings.Builder
	for i := range changesPerTable {
		for _, table := range r.tables {
			fmt.Fprintf(&sql, "UPDATE %s SET total = total + 1 WHERE id = %d;\n", table, 1+i*7919%tableRows)
		}
	}
	client := asRoot(ctx, r.source, "mysql")
	client.Stdin = strings.NewReader(sql.String())
	if _, err := timed(client); err != nil {
		return err
	}
	files, err := r.archived(ctx)
	if err != nil {
		return err
	}
	for _, f := range files {
		r.binlog = append(r.binlog, filepath.Join(r.source.DataDir, f.Name))
	}
	r.figures.add("size", megabytes, float64(len(r.tables)*tableMB))
	r.want, err = r.checksums(ctx, r.source)
	return errors.Join(err, r.source.Stop())
}

func (r *restoring) checksums(ctx context.Context, inst *mysqltest.Instance) (string, error) {
	rows, err := inst.Query(ctx, "CHECKSUM TABLE "+strings.Join(r.tables, ", "))
	return fmt.Sprint(rows), err
}

// restoreFunc gives an empty server the restored data, and returns the time that counts.
type restoreFunc func(context.Context, *mysqltest.Instance) (time.Duration, error)

// measure restores an empty server in one way, and compares its tables.
func (r *restoring) measure(ctx context.Context, name string, restore restoreFunc) (err error) {
	inst, err := mysqltest.Launch(ctx, mysqltest.Options{Name: name, Args: bulkArgs("--skip-log-bin")})
	if err != nil {
		return err
	}
	defer func() {
		data, failed := filepath.EvalSymlinks(inst.DataDir)
		err = errors.Join(err, failed, inst.Close(), os.RemoveAll(data))
	}()
	took, err := restore(ctx, inst)
	if err != nil {
		return err
	}
	r.figures.add("whole, "+name, millis, milliseconds(took))
	got, err := r.checksums(ctx, inst)
	if err == nil && got != r.want {
		err = fmt.Errorf("%s: the tables have the checksums %s, and those of the source %s", name, got, r.want)
	}
	return err
}

// fromBackup replaces the data directory of a server, and starts it.
func (r *restoring) fromBackup(ctx context.Context, inst *mysqltest.Instance) (time.Duration, error) {
	inst.Kill()
	dir, took, err := r.restoreInto(ctx)
	if err != nil {
		return 0, err
	}
	starting, err := startOn(ctx, inst, dir)
	return took + starting, err
}

// startOn starts a stopped server on another data directory, and returns how long the start took.
func startOn(ctx context.Context, inst *mysqltest.Instance, dir string) (time.Duration, error) {
	if err := errors.Join(os.RemoveAll(inst.DataDir), os.Symlink(dir, inst.DataDir)); err != nil {
		return 0, err
	}
	began := time.Now()
	err := inst.Start(ctx)
	return time.Since(began), err
}

// fromDump loads the dump into a server, and replays the binlog.
func (r *restoring) fromDump(ctx context.Context, inst *mysqltest.Instance) (time.Duration, error) {
	if err := r.folder.settle(); err != nil {
		return 0, err
	}
	loading, err := piped(exec.CommandContext(ctx, "cat", r.dump), asRoot(ctx, inst, "mysql"))
	if err != nil {
		return 0, err
	}
	r.figures.add("load, dump", millis, milliseconds(loading))
	replaying, err := piped(inst.Tool(ctx, "mysqlbinlog", r.binlog...), asRoot(ctx, inst, "mysql", "--binary-mode"))
	return loading + replaying, err
}

// piped runs `from | to`, and returns how long that took.
func piped(from, to *exec.Cmd) (time.Duration, error) {
	in, out, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	from.Stdout, to.Stdin = out, in
	var writer errgroup.Group
	writer.Go(func() error {
		_, err := timed(from)
		return errors.Join(err, out.Close())
	})
	took, err := timed(to)
	return took, errors.Join(err, in.Close(), writer.Wait())
}
