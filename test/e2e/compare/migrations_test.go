package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// migrations runs the statements of common tools while an application writes. They leave equal rows, so they must
// raise no alert, and a switchover must work without an operator's help.
func migrations(t *testing.T, s *site) {
	const size = 100_000
	s.compare(t, 0, "r1") // it ends the findings of the earlier cases
	s.ask(t, "config", "reset", "compare-suspects")
	defer s.ask(t, "config", "set", "compare-suspects=timer")
	s.prepare(t)
	s.write(t, "CREATE TABLE d.seq (n INT PRIMARY KEY); INSERT INTO d.seq SELECT n FROM "+numbers(size))
	var before map[string]bool // the site lacks an archive, for example
	wait.For(t, "the end of earlier findings", rig.Paced(rig.CommandPause, func() (err error) {
		before, err = s.alarms()
		isLeft := func(code string) bool { return before[code] }
		left := slices.ContainsFunc(append([]string{health.RowsDiffer, health.MissingTables}, passing...), isLeft)
		return wait.That(err == nil && !left, "got %v, %v", before, err)
	}))
	for _, tool := range []string{"prisma", "rails", "laravel", "django", "zabbix"} {
		ok := t.Run(tool, func(t *testing.T) {
			parts := readMigration(t, tool)
			s.write(t, "USE d; "+strings.Join(parts["before"], "; "))
			s.migrate(t, parts, size, before)
			s.ask(t, "switchover", "db1")
		})
		if !ok {
			return // the roles are unknown
		}
	}
}

// readMigration returns the statements of a tool by their parts: see testdata/migrations/README.md.
func readMigration(t *testing.T, tool string) map[string][]string {
	text, err := os.ReadFile(filepath.Join("testdata", "migrations", tool+".sql"))
	must(t, err)
	parts, part := map[string][]string{}, ""
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		if name, found := strings.CutPrefix(line, "-- "); found {
			part = name
		} else {
			parts[part] = append(parts[part], line)
		}
	}
	return parts
}

// migrate runs a migration under writes, and then switches over to r1. before has the alarms that do not count.
func (s *site) migrate(t *testing.T, parts map[string][]string, size int, before map[string]bool) {
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	var switching atomic.Bool
	var written atomic.Int64
	group.Go(func() { s.keepWriting(ctx, t, parts["writes"], size, &written, &switching) })
	seen := map[string]bool{}
	look := func() (news []string, _ error) {
		now, err := s.alarms()
		maps.DeleteFunc(now, func(code string, _ bool) bool { return before[code] })
		maps.Copy(seen, now)
		return slices.Sorted(maps.Keys(now)), err
	}
	wait.For(t, "the end of the last switchover's findings", rig.Paced(rig.CommandPause, func() error {
		clear(seen)
		news, err := look()
		return wait.That(err == nil && len(news) == 0, "got %v, %v", news, err)
	}))

	tool, err := s.source.Session(ctx)
	must(t, err)
	defer tool.Close()
	must(t, tool.Exec(ctx, "USE d"))
	began := time.Now()
	for _, statement := range parts["migration"] {
		if err := tool.Exec(ctx, statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		_, err := look()
		must(t, err)
	}
	ended := time.Now()
	wait.For(t, "a switchover without a refusal", rig.Paced(rig.CommandPause, func() error {
		// The dry run comes first, because it lets the leader read the last statements.
		out, refused := s.node.Run("switchover", "r1", "--dry-run")
		news, err := look()
		return wait.That(refused == nil && !strings.Contains(out, "migration") && err == nil && len(news) == 0,
			"new findings: %v, %v; the dry run: %v\n%s", news, err, refused, out)
	}))
	t.Logf("the migration took %.1f s, and a switchover was possible %.1f s later; %d writes; passing findings: %v",
		ended.Sub(began).Seconds(), time.Since(ended).Seconds(), written.Load(), slices.Sorted(maps.Keys(seen)))
	for code := range seen {
		if !slices.Contains(passing, code) {
			t.Errorf("the migration has raised %s", code)
		}
	}
	if written.Load() == 0 {
		t.Error("the application has written nothing")
	}
	switching.Store(true)
	s.ask(t, "switchover", "r1")
}

// passing has the alarms that must last for five minutes to cause an alert or a notification. No wait is that long.
var passing = []string{health.SuspectTables, health.ApplierBlocked, "loss_unknown"}

var alarmRE = regexp.MustCompile(`(?m)^kingbus_(?:findings\{.*?code|verdict_info\{.*?(loss))="(\w+)".* [1-9]\d*$`)

// alarms returns what the alerts watch: the codes of the findings, and the verdict about a loss unless that is good.
func (s *site) alarms() (map[string]bool, error) {
	metrics, err := s.node.Text(api.OpGetMetrics)
	codes := map[string]bool{}
	for _, found := range alarmRE.FindAllStringSubmatch(metrics, -1) {
		codes[strings.TrimPrefix(found[1]+"_"+found[2], "_")] = true
	}
	if err == nil && len(codes) == 0 {
		err = fmt.Errorf("the metrics lack the verdict:\n%s", metrics)
	}
	delete(codes, "loss_nothing")
	return codes, err
}

// keepWriting repeats some statements at the source, until ctx ends, or until a switchover ends its session.
func (s *site) keepWriting(
	ctx context.Context, t *testing.T, statements []string, size int, written *atomic.Int64, switching *atomic.Bool,
) {
	const noTable, deadlock = 1146, 1213 // a migration can cause both
	c, err := s.source.Session(ctx)
	if err == nil {
		defer c.Close()
		err = c.Exec(ctx, "USE d")
	}
	for i := 0; err == nil; i++ {
		statement := strings.ReplaceAll(statements[i%len(statements)], "@n", fmt.Sprint(1+rand.N(size)))
		err = c.Exec(ctx, statement)
		refused, _ := errors.AsType[*mysqltest.SQLError](err)
		switch {
		case err == nil:
			written.Add(1)
		case refused != nil && (refused.Code == noTable || refused.Code == deadlock):
			err = nil
		}
		rig.Pause(ctx, 20*time.Millisecond)
	}
	if ctx.Err() == nil && !switching.Load() {
		t.Errorf("the application: %v", err)
	}
}
