// Package bench compares kingbus with a MySQL server and with mysqlbinlog, on the same binlogs, on
// one machine, in one run. Phases lists what it measures.
//
// A real server makes the binlogs once, and they are kept in the user's cache folder (dataset).
// kingbus runs as a user would run it: the built program with flags and password files. The same
// code reads from both sides (reader). Both sides take turns, and the medians are compared.
//
// Everything listens on loopback and writes into one temporary folder. The folder and all child
// processes go away with this process, even if it is killed. After an error the logs of kingbus are
// kept, and the error says where.
package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// Phases lists what can be measured, in order.
func Phases() []string {
	return []string{
		phaseIngest,
		phaseServe,
		phaseFirst,
		phaseCompression,
		phaseMariaDB,
		phaseHuge,
		phaseRestart,
		phaseCluster,
		phaseLeader,
		phaseSwitchover,
		phaseFailover,
		phaseApplications,
		phaseReads,
		phaseSemiSync,
		phaseFanOut,
		phaseArchive,
		phaseIdle,
		phaseConsole,
	}
}

const (
	phaseIngest = "ingest"
	phaseServe  = "serve"
	phaseFirst  = "first"
	// Serving over compressed connections.
	phaseCompression = "compression"
	// Ingest and serve, with a MariaDB.
	phaseMariaDB = "mariadb"
	phaseHuge    = "huge"
	phaseRestart = "restart"
	// With a cluster of three nodes on this machine.
	phaseCluster = "cluster-ingest"
	// The pause of an application when the leader changes, or the source.
	phaseLeader     = "leader"
	phaseSwitchover = "switchover"
	phaseFailover   = "failover"
	// Applications reach the source through kingbus.
	phaseApplications = "applications"
	// Clients read tables through kingbus.
	phaseReads    = "reads"
	phaseSemiSync = "semi-sync"
	// Commits per second at a source with many replicas.
	phaseFanOut = "fan-out"
	// Ingest with an archive, and a reader that gets everything from it.
	phaseArchive = "archive"
	// Many nodes with nothing to do.
	phaseIdle = "idle"
	// Open pages of the console.
	phaseConsole = "console"
)

// Config defines what to measure. Kingbus, Runs, the sizes and Out are required.
type Config struct {
	Kingbus string   // path of the program
	Runs    int      // repetitions of each measurement
	Only    []string // phases; all of them if empty
	Quick   bool     // a tenth of the data, to check that everything works
	Fresh   bool     // generate the binlogs again
	// RestartGB is the size in GB (10^9 bytes) of the log with which restarts are measured.
	RestartGB float64
	// Rounds is the number of rounds of each interruption. If it is 0, each has its own number.
	Rounds int
	// Dir is where the temporary folder is made, and so the disk that is measured. If empty, it is
	// the system's temporary folder.
	Dir string
	// Profile is a folder for profiles made with perf(1), one for each measurement. If empty, there
	// are none.
	Profile string
	Out     io.Writer
}

func (c *Config) check() error {
	for _, p := range c.Only {
		if !slices.Contains(Phases(), p) {
			return fmt.Errorf("there is no phase %q; the phases are %s", p, strings.Join(Phases(), ", "))
		}
	}
	if c.Runs < 1 || c.Runs > 100 {
		return fmt.Errorf("%d runs: it must be from 1 to 100", c.Runs)
	}
	if c.RestartGB < 0.1 || c.RestartGB > 1000 {
		return fmt.Errorf("a log of %g GB: it must be from 0.1 to 1000", c.RestartGB)
	}
	if c.Rounds < 0 || c.Rounds > 1000 {
		return fmt.Errorf("%d rounds: it must be from 0 to 1000", c.Rounds)
	}
	if c.Dir == "" {
		c.Dir = os.TempDir()
	}
	if c.Profile != "" {
		if err := os.MkdirAll(c.Profile, 0o755); err != nil {
			return fmt.Errorf("make the folder for profiles: %w", err)
		}
	}
	path, err := filepath.Abs(c.Kingbus)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return fmt.Errorf("the program kingbus: %w; build it with `make build`, or name it with --kingbus", err)
	}
	c.Kingbus = path
	return nil
}

func (c *Config) wants(phases ...string) bool {
	return len(c.Only) == 0 || slices.ContainsFunc(phases, func(p string) bool { return slices.Contains(c.Only, p) })
}

// Run measures and writes the table to cfg.Out. Only the cached binlogs stay. If ctx ends early, it
// still shows what it has. A missed goal is no error.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.check(); err != nil {
		return err
	}
	f, err := child.NewFolder(cfg.Dir, "kingbus-bench-")
	if err != nil {
		return err
	}
	b := &bench{cfg: cfg, folder: folder{f}, password: rand.Text(), memory: newMemory()}
	b.passwordFile = f.File("password")
	if err = os.WriteFile(b.passwordFile, []byte(b.password+"\n"), 0o600); err == nil {
		err = b.run(ctx)
	}
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, b.folder.keepLogs(cfg.Dir))
	}
	b.report.memory(b.memory.peaks())
	if len(b.report.rows) > 0 {
		fmt.Fprintf(cfg.Out, "\n%s\n%s\n", environment(cfg, b.serverVersion), b.report.String())
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return errors.Join(err, f.Remove())
}

// bench is one run. It belongs to one goroutine.
type bench struct {
	cfg           Config
	folder        folder
	password      string // of all accounts
	passwordFile  string
	serverVersion string
	memory        *memory
	report        report
	folders       int // made so far
}

func (b *bench) say(format string, args ...any) { fmt.Fprintf(b.cfg.Out, format+"\n", args...) }

// newDir names a folder that does not exist yet.
func (b *bench) newDir(what string) string {
	b.folders++
	return b.folder.File(fmt.Sprintf("%s-%d", what, b.folders))
}

func (b *bench) run(ctx context.Context) error {
	if err := b.checkSpace(); err != nil {
		return err
	}
	server, err := mysqltest.Find(ctx, mysqltest.MySQL97, func(m string) { b.say("  %s", m) })
	if err != nil {
		return err
	}
	b.serverVersion = server.Version
	oltp, batch, huge := specs(b.cfg.Quick)
	maria := oltp
	maria.name, maria.flavour, maria.what = "mariadb", mysqltest.MariaDB118, oltp.what+", MariaDB 11.8"
	if b.cfg.wants(phaseIngest, phaseServe, phaseFirst, phaseCompression) {
		for _, sp := range []spec{oltp, batch} {
			if err := b.withSource(ctx, sp, b.set); err != nil {
				return err
			}
		}
	}
	if b.cfg.wants(phaseMariaDB) {
		if err := b.withSource(ctx, maria, b.mariaDB); err != nil {
			return err
		}
	}
	if b.cfg.wants(phaseHuge) {
		if err := b.withSource(ctx, huge, b.huge); err != nil {
			return err
		}
	}
	if b.cfg.wants(phaseRestart) {
		if err := b.withSource(ctx, oltp, b.restart); err != nil {
			return err
		}
	}
	if b.cfg.wants(phaseCluster) {
		for _, sp := range []spec{oltp, batch} {
			if err := b.withSource(ctx, sp, b.clusterIngest); err != nil {
				return err
			}
		}
	}
	for _, p := range []struct {
		phase string
		run   func(context.Context) error
	}{
		{phaseLeader, b.leader}, {phaseSwitchover, b.switchover}, {phaseFailover, b.failover},
		{phaseApplications, b.applications}, {phaseReads, b.reads},
		{phaseSemiSync, b.semiSync}, {phaseFanOut, b.fanOut}, {phaseArchive, b.archive}, {phaseIdle, b.idle},
		{phaseConsole, b.console},
	} {
		if b.cfg.wants(p.phase) {
			if err := p.run(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkSpace fails if the disk has too little room for the phases that are wanted.
func (b *bench) checkSpace() error {
	need := 6.0 // GB: two copies of the largest set, and other files
	if b.cfg.wants(phaseRestart) {
		need = max(need, b.cfg.RestartGB*1.1+3)
	}
	if b.cfg.wants(phaseArchive) && !b.cfg.Quick {
		need = max(need, archiveGB*float64(4+b.cfg.Runs))
	}
	free, err := freeSpace(b.cfg.Dir)
	if err != nil {
		return err
	}
	if free < need*1e9 {
		return fmt.Errorf(
			"%s has %.1f GB free, and about %.0f GB are needed: name another folder with --dir, or a smaller "+
				"--restart-gb",
			b.cfg.Dir,
			free/1e9,
			need,
		)
	}
	return nil
}

// withSource calls f with a real server that has the binlogs of the set.
func (b *bench) withSource(ctx context.Context, sp spec, f func(context.Context, *origin) error) error {
	s, err := b.dataset(ctx, sp)
	if err != nil {
		return err
	}
	src, err := b.openSource(ctx, s)
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, src), src.close())
}

// mariaDB does with a MariaDB what ingest and serve do with MySQL.
func (b *bench) mariaDB(ctx context.Context, src *origin) error {
	k, err := b.ingest(ctx, src)
	if err != nil {
		return err
	}
	return errors.Join(b.serve(ctx, src, k), k.discard())
}

// set runs the phases that use the two sets of 1 GB.
func (b *bench) set(ctx context.Context, src *origin) error {
	var k *kingbus
	var err error
	if b.cfg.wants(phaseIngest) {
		k, err = b.ingest(ctx, src)
	} else {
		k, _, err = b.ingestKingbus(ctx, src, "prepare")
	}
	if err != nil {
		return err
	}
	if b.cfg.wants(phaseServe) {
		err = b.serve(ctx, src, k)
	}
	if err == nil && b.cfg.wants(phaseFirst) {
		err = b.first(ctx, src, k)
	}
	if err == nil && b.cfg.wants(phaseCompression) {
		err = b.compression(ctx, src, k)
	}
	return errors.Join(err, k.discard())
}
