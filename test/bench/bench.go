// Package bench measures kingbus beside references, on one machine and in one run. Phases lists what
// it measures. It generates docs/performance.md from the results (page.go).
//
// A real server makes the binlogs once, and they are kept in the user's cache directory (dataset).
// kingbus runs as a user would run it: the binary with flags and password files. The same code reads
// from both sides, and commits at both. Both sides take turns, and the medians are compared.
//
// Everything listens on loopback or in private network namespaces, and writes into one temporary directory.
// The directory and all child processes go away with this process, even if it is killed. After an error the
// logs of kingbus are kept, and the error says where.
package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/zones"
)

// Phase is a part of the benchmark that can run alone.
type Phase struct {
	Name, What string
	sets       []string // names of the sets of binlogs that it reads
	run        func(*bench, context.Context) error
}

// Phases lists what can be measured, in order.
func Phases() []Phase {
	return []Phase{
		{"zones", "latency of commits in three zones, beside a group and Galera (root)", nil, (*bench).zoneLatency},
		{"slow-syncs", "the same with syncs of 1 or 2 ms, as on cloud volumes (root)", nil, (*bench).slowSyncs},
		{"zone-loss", "pause of commits when the source's zone is lost (root)", nil, (*bench).zoneLoss},
		{"semi-sync", "latency of commits that wait for kingbus", nil, (*bench).semiSync},
		{"distance", "ingest with nodes 10 ms apart", []string{smallSet}, (*bench).distance},
		{"commits", "commits per second, beside Group Replication", nil, (*bench).commits},
		{"sysbench", "the same under sysbench, directly and behind a proxy", nil, (*bench).oltp},
		{"cpu", "CPU time of three nodes for a transaction, beside the source's", nil, (*bench).commitCPU},
		{"port", "queries and new connections through primary-listen, beside HAProxy", nil, (*bench).port},
		{"port-check", "the cost of its check of each response, beside a bare ping", nil, (*bench).portCheck},
		{"busy", "commits while the leader serves applications and replicas", nil, (*bench).busy},
		{"fan-out", "commits per second of a source with 400 replicas", nil, (*bench).fanOut},
		{"leader", "pause of a client's commits when the leader changes", nil, (*bench).leader},
		{"switchover", "the same during a planned change of the source", nil, (*bench).switchover},
		{"drain", "the same through primary-listen, beside 0.10.0", nil, (*bench).drain},
		{"failover", "the same when the source is killed or frozen", nil, (*bench).failover},
		{"group-failover", "the same with Group Replication", nil, (*bench).groupFailover},
		{"backlog", "the same for both after 5 minutes of sysbench", nil, (*bench).backlog},
		{"aged", "switchover and failover with full binlog files and an old FLUSH", nil, (*bench).aged},
		{"rejoin", "from the start of a killed source until `check` says yes", nil, (*bench).rejoin},
		{"ingest", "store and serve transactions of 5 kB and of 1 MB", []string{smallSet, batchSet}, (*bench).ingest},
		{"huge", "store and serve one transaction of 2 GB", []string{hugeSet}, (*bench).huge},
		{"encryption", "commit, store and serve with a data key", []string{smallSet, batchSet}, (*bench).encryption},
		{"archive", "ingest with an archive, and serve from it", []string{smallSet}, (*bench).archive},
		{"grants", "a dump with table grants, beside a whole one", nil, (*bench).grants},
		{"reads", "read a table through kingbus", nil, (*bench).reads},
		{"search", "search the binlog, and commit meanwhile", []string{smallSet}, (*bench).search},
		{"without-node", "search and undo with --server, and all rows as JSON", nil, (*bench).withoutNode},
		{"undo", "undo a DELETE of a million rows", nil, (*bench).undo},
		{"backup", "store and fetch a backup, beside tar, zstd and age", nil, (*bench).backup},
		{"backup-create", "back up a MariaDB, beside mariadb-backup and zstd", nil, (*bench).backupCreate},
		{"restore", "a whole restore, beside a dump and mysqlbinlog", nil, (*bench).restore},
		{"restore-table", "the replay of one table, beside the full replay", nil, (*bench).restoreTable},
		{"in-place", "a restore from a snapshot, at two sizes and beside a backup (root)", nil, (*bench).inPlace},
		{"compare", "compare a replica's rows, beside pt-table-checksum", nil, (*bench).compare},
		{"idle", "many nodes on one machine with nothing to do", nil, (*bench).idle},
	}
}

// defaultRuns returns the repetitions of a phase. One is enough if a run takes minutes.
func (p Phase) defaultRuns() int {
	if slices.Contains([]string{"sysbench", "backlog", "backup", "restore", "restore-table"}, p.Name) {
		return 1
	}
	return 3
}

// Config defines what to measure. Kingbus and Out are required.
type Config struct {
	Kingbus string   // path of the binary
	Runs    int      // repetitions of each measurement; if it is 0, each phase has its own number
	Only    []string // phases; all of them if empty
	Quick   bool     // a tenth of the data, to check that everything works
	Fresh   bool     // generate the binlogs again
	// Baseline is the binary of 0.10.0 for the phase drain. If it is empty, that phase builds it. Otherwise, it also
	// runs beside each figure of the first table of docs/performance.md.
	Baseline string
	// Rounds is the number of rounds of each interruption. If it is 0, each has its own number.
	Rounds int
	// BackupMB is the size of the tables for the phases with a backup. If it is 0, each has its own.
	BackupMB int
	// Dir is where the temporary directory is made, and so the disk that is measured. If empty, it is
	// the system's temporary directory.
	Dir string
	// Profile is a directory for profiles made with perf(1), one for each measurement. If empty, there
	// are none.
	Profile string
	// Publish is the root of a clone whose docs get the results. If empty, they are only printed.
	Publish string
	Out     io.Writer
}

func (c *Config) check() error {
	for _, name := range c.Only {
		if !slices.ContainsFunc(Phases(), func(p Phase) bool { return p.Name == name }) {
			return fmt.Errorf("there is no phase %q; --help lists them", name)
		}
	}
	if c.Runs < 0 || c.Runs > 100 {
		return fmt.Errorf("%d runs: it must be from 0 to 100", c.Runs)
	}
	if c.Rounds < 0 || c.Rounds > 1000 {
		return fmt.Errorf("%d rounds: it must be from 0 to 1000", c.Rounds)
	}
	if c.BackupMB < 0 {
		return fmt.Errorf("%d MB for a backup: it must be positive", c.BackupMB)
	}
	if c.Dir == "" {
		c.Dir = os.TempDir()
	}
	if c.Profile != "" {
		if err := os.MkdirAll(c.Profile, 0o755); err != nil {
			return fmt.Errorf("make the directory for profiles: %w", err)
		}
	}
	if c.Publish != "" {
		if _, err := loadResults(c.Publish); err != nil {
			return fmt.Errorf("--publish needs the root of a clone: %w", err)
		}
	}
	path, err := filepath.Abs(c.Kingbus)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return fmt.Errorf("the binary kingbus: %w; build it with `make build`, or name it with --kingbus", err)
	}
	c.Kingbus = path
	return nil
}

// Run measures, and writes the figures of each phase to cfg.Out. Only the cached binlogs stay. If a
// phase fails, the others still run, and the error names it.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.check(); err != nil {
		return err
	}
	phases := slices.DeleteFunc(Phases(), func(p Phase) bool {
		return len(cfg.Only) > 0 && !slices.Contains(cfg.Only, p.Name)
	})
	b := &bench{cfg: cfg, password: rand.Text(), sets: map[string]*dataset{}}
	if err := b.prepare(ctx, phases); err != nil {
		return err
	}
	return b.runAll(ctx, phases)
}

// bench is one run. It belongs to one goroutine.
type bench struct {
	cfg      Config
	password string // of all accounts
	setting  setting
	sets     map[string]*dataset // by name
	appliers []string            // see applierOptions

	// These belong to the phase that runs.
	folder       folder
	folders      int // made so far
	passwordFile string
	memory       peak // of any one node
	figures      figures
	region       *zones.Region           // nil outside of inZones
	volumes      map[*zones.Zone]*volume // nil outside of onVolumes
	production   bool                    // whether it has used startProduction
}

func (b *bench) say(format string, args ...any) { fmt.Fprintf(b.cfg.Out, format+"\n", args...) }

// newDir names a directory that does not exist yet.
func (b *bench) newDir(what string) string {
	b.folders++
	return b.folder.File(fmt.Sprintf("%s-%d", what, b.folders))
}

// neededSpace is what the largest phase writes, in GB: the binlog on three nodes, and other files.
const neededSpace = 12

// prepare fetches the server, and makes the sets that the phases need.
func (b *bench) prepare(ctx context.Context, phases []Phase) error {
	server, err := mysqltest.Find(ctx, mysqltest.MySQL97, func(m string) { b.say("  %s", m) })
	if err != nil {
		return err
	}
	for _, sp := range specs(b.cfg.Quick) {
		if slices.ContainsFunc(phases, func(p Phase) bool { return slices.Contains(p.sets, sp.name) }) {
			if b.sets[sp.name], err = b.dataset(ctx, sp, server.Version); err != nil {
				return err
			}
		}
	}
	free, err := freeSpace(b.cfg.Dir)
	if err != nil {
		return err
	}
	if free < neededSpace*1e9 {
		return fmt.Errorf("%s has %.1f GB free, and about %d GB are needed: name another directory with --dir",
			b.cfg.Dir, free/1e9, neededSpace)
	}
	if b.setting, err = describe(b.cfg, server.Version); err != nil {
		return err
	}
	b.say("%s; 64 KiB synced in %.0f µs\nkingbus %s, MySQL %s", b.setting.Machine, b.setting.Sync, b.setting.Commit,
		b.setting.MySQL)
	return nil
}

// runAll runs the phases, and publishes the result of each one that succeeds.
func (b *bench) runAll(ctx context.Context, phases []Phase) error {
	var errs []error
	runs := b.cfg.Runs
	for _, p := range phases {
		b.cfg.Runs = cmp.Or(runs, p.defaultRuns())
		b.setting.Runs = b.cfg.Runs
		b.say("\n%s: %s", p.Name, p.What)
		began := time.Now()
		err := b.runPhase(ctx, p)
		took := time.Since(began).Round(time.Second)
		b.say("%s  (%v)", b.figures, took)
		if ctx.Err() != nil {
			return errors.Join(append(errs, errors.New("interrupted"))...)
		}
		if err == nil && b.cfg.Publish != "" {
			err = publish(b.cfg.Publish, p.Name, result{b.setting, int(took.Seconds()), b.production, b.figures})
		}
		if err != nil {
			b.say("  FAILED: %v", err)
			errs = append(errs, fmt.Errorf("%s: %w", p.Name, err))
		}
	}
	return errors.Join(errs...)
}

// runPhase runs a phase in a temporary directory of its own.
func (b *bench) runPhase(ctx context.Context, p Phase) error {
	b.figures, b.production = figures{}, false
	b.memory.take()
	f, err := child.NewFolder(b.cfg.Dir, "kingbus-bench-")
	if err != nil {
		return err
	}
	b.folder, b.passwordFile = folder{f}, f.File("password")
	if err = os.WriteFile(b.passwordFile, []byte(b.password+"\n"), 0o600); err == nil {
		err = p.run(b, ctx)
	}
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, b.folder.keepLogs(b.cfg.Dir))
	}
	return errors.Join(err, f.Remove())
}

// alternate runs each measurement n times. They take turns at being first.
func alternate(n int, all ...func() error) error {
	for run := range n {
		for i := range all {
			if err := all[(run+i)%len(all)](); err != nil {
				return err
			}
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
