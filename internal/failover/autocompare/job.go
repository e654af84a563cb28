package autocompare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/settings/password"
)

const (
	// A migration counts as running until quietTime after its last statement. The leader asks for that every
	// migrationEvery.
	quietTime, migrationEvery = 3 * time.Second, 2 * time.Second
	// longestHold ends the pauses of a job, because some applications run DDL all day.
	longestHold = 10 * time.Minute
	// After turnTime, a comparison of all tables makes way for urgent work at the end of its present table.
	turnTime = 30 * time.Second

	migrating = "paused during a migration"
)

// errOutdated ends a job without a fault. The next turn decides again.
var errOutdated = errors.New("the servers or their suspect tables have changed")

// job is one comparison of a replica with the source. It implements compare.Guide.
type job struct {
	*leader
	rules
	source, replica mysqlctl.Server
	login           password.Backup
	channel         instance.Channel

	tasks tasks
	// roster is from before the comparison, which says nothing about later records.
	roster *roster.Roster
	began  time.Time
	// stored has the verdicts that the cluster has got.
	stored map[string]compare.Verdict
	// asked is when Hold has last looked for a migration. held is since when it has seen one, or zero.
	asked, held time.Time
	// cut means that Enough has ended the comparison.
	cut bool
}

// run returns nil if the comparison has reached its end, whatever its verdicts are.
func (j *job) run(ctx context.Context) error {
	for j.Hold(ctx) != "" && j.holds(j.Fleet.Now()) == nil { // a later step may make further tables suspect
		j.show(Progress{Server: j.replica.Name, Text: migrating})
		if !notify.Pause(ctx, lookEvery) {
			return ctx.Err()
		}
	}
	j.roster, j.began, j.stored = j.Fleet.Now(), time.Now(), map[string]compare.Verdict{}
	j.tasks = tasksOf(j.roster, j.source, j.replica, j.began).first()
	j.tasks.resume(j.replicas[j.replica.Name].interrupted)
	j.rules = rulesOf(j.roster, j.source, j.replica, j.channel)
	if err := j.check(ctx); err != nil {
		return err
	}
	cfg := compare.Config{
		Guide: j, Check: j.check, Watchers: []string{j.source.User, j.replica.User},
		After:  j.Fleet.Stream.Status().Executed, // it has the causes of all records in j.roster
		Select: func(all []lexer.TableName) ([]lexer.TableName, error) { return j.choose(ctx, all) },
		Progress: func(text string, done, all uint64) {
			j.show(Progress{Server: j.replica.Name, Text: text, Rows: done, Estimate: all})
		},
	}
	var res compare.Result
	err := j.on(ctx, j.source, func(source mysqlctl.Conn) error {
		return j.on(ctx, j.replica, func(replica mysqlctl.Conn) (err error) {
			cfg.Source, cfg.Replica = source.Client, replica.Client
			res, err = compare.Run(ctx, cfg)
			return err
		})
	})
	switch {
	case err != nil:
		return err
	case res.Stopped == "":
		return j.finish(ctx, res)
	case j.check(ctx) != nil:
		return errOutdated
	}
	why, _, _ := strings.Cut(res.Stopped, ". ") // the rest is advice about the command
	return errors.New(why)
}

// on calls f with a connection of the account for backups.
func (j *job) on(ctx context.Context, s mysqlctl.Server, f func(mysqlctl.Conn) error) error {
	s.User, s.Password = j.login.User, j.login.Password
	return j.Dial.On(ctx, s, f)
}

// holds returns errOutdated unless the two servers still have their roles and their data.
func (j *job) holds(now *roster.Roster) error {
	source, _ := j.Fleet.Source()
	replica, _ := now.Server(j.replica.Name)
	_, stored := password.BackupOf(now.Settings)
	if !stored || switching(now) || source.UUID != j.source.UUID || replica.UUID != j.replica.UUID ||
		!now.Of(replica.Name).Copying.Began.IsZero() {
		return errOutdated
	}
	return nil
}

// check is compare.Config.Check. It also stops a comparison whose records were all accepted or replaced.
func (j *job) check(context.Context) error {
	now := j.Fleet.Now()
	useful := func(t *task) bool {
		lacksVerdict := func(name string) bool { return j.stored[name] == "" }
		return present(now, t).Open() || !t.More && !slices.ContainsFunc(t.Tables, lacksVerdict)
	}
	if !slices.ContainsFunc(j.tasks, useful) {
		return errOutdated
	}
	return j.holds(now)
}

// present returns the open record of a task, or one that has ended.
func present(now *roster.Roster, t *task) distrust.Record {
	for _, x := range now.Wrong.Open(t.UUID) {
		if x.ID == t.ID {
			return x
		}
	}
	return distrust.Record{Until: time.Now()}
}

// choose is compare.Config.Select. A table that was just renamed or dropped is no reason to compare all others.
func (j *job) choose(ctx context.Context, all []lexer.TableName) ([]lexer.TableName, error) {
	chosen := j.tasks.choose(all)
	for _, t := range j.tasks {
		if len(t.unknown) == 0 {
			continue
		}
		if err := j.catchUp(ctx); err != nil {
			return nil, err
		}
		if !present(j.Fleet.Now(), t).Covers(distrust.Scope{Tables: t.unknown}) {
			return nil, errOutdated
		}
	}
	return chosen, nil
}

// catchUp waits until the records have followed all DDL in the binlog.
func (j *job) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err := j.DDL(ctx); err != nil {
		return fmt.Errorf("read the DDL in the binlog: %w", err)
	}
	return nil
}

// Hold implements compare.Guide. DDL would wait for the statements of the comparison, and applications for that DDL.
func (j *job) Hold(ctx context.Context) string {
	switch {
	case !j.held.IsZero() && time.Since(j.held) > longestHold:
		return ""
	case time.Since(j.asked) < migrationEvery && (j.held.IsZero() || time.Since(j.asked) < lookEvery):
	case !j.migrates(ctx):
		j.asked, j.held = time.Now(), time.Time{}
	case j.held.IsZero():
		j.asked, j.held = time.Now(), time.Now()
	default:
		j.asked = time.Now()
	}
	if j.held.IsZero() {
		return ""
	}
	return migrating
}

// migrates reports whether a migration is known to be running. The comparison is right without that knowledge.
func (j *job) migrates(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
	defer cancel()
	if last, _ := j.DDL(ctx); time.Since(last.At) < quietTime {
		return true
	}
	var writes []mysqlctl.Write
	_ = j.Fleet.Polling().On(ctx, j.source, func(c mysqlctl.Conn) (err error) {
		writes, err = c.RunningWrites(ctx)
		return err
	})
	return slices.ContainsFunc(writes, mysqlctl.Write.Migrates)
}

// Enough implements compare.Guide. So a comparison of all tables does not keep a later suspicion waiting.
func (j *job) Enough() bool {
	if time.Since(j.began) < turnTime || slices.ContainsFunc(j.tasks, (*task).urgent) {
		return false
	}
	now := j.Fleet.Now()
	j.cut = j.cut || slices.ContainsFunc(now.Managed(), func(s mysqlctl.Server) bool {
		r := j.replicas[s.Name]
		return (r == nil || !r.blocked) && slices.ContainsFunc(tasksOf(now, j.source, s, time.Now()), (*task).urgent)
	})
	return j.cut
}

// Report implements compare.Guide.
func (j *job) Report(ctx context.Context, res compare.Result) error {
	j.tasks.note(res)
	o := j.news(res)
	if len(o.Equal)+len(o.Different) == 0 {
		return nil
	}
	for _, t := range j.tasks {
		o.Work = append(o.Work, t.progress())
	}
	return j.store(ctx, o)
}

// finish stores the result of a comparison that has not stopped.
func (j *job) finish(ctx context.Context, res compare.Result) error {
	j.tasks.note(res)
	o, all := j.news(res), roster.TablesOf(res, j.source.UUID, j.replica.UUID)
	if len(res.Tables) > 0 {
		o.Counts = &roster.Counts{Equal: len(all.Equal), Different: len(all.Different), Unverified: len(all.Unverified)}
	}
	var open distrust.Scope
	for _, t := range j.tasks {
		w := t.conclude(res, time.Now())
		o.Work = append(o.Work, w)
		open.Tables = slices.Concat(open.Tables, w.Attempt.Unverified, w.Attempt.Locking)
	}
	if err := j.endRepeated(ctx, open); err != nil {
		return err
	}
	if err := j.store(ctx, o); err != nil {
		return err
	}
	j.Log.Info("suspect tables compared", "server", j.replica.Name, "equal", len(all.Equal), "different",
		len(all.Different), "unverified", len(all.Unverified), "skipped", len(res.Skipped), "took",
		time.Since(j.began).Round(time.Millisecond))
	return nil
}

// news returns the verdicts that the cluster does not have yet.
func (j *job) news(res compare.Result) roster.Outcome {
	res.Tables = slices.DeleteFunc(slices.Clone(res.Tables), func(t compare.Table) bool {
		return t.Verdict == compare.Unverified || j.stored[roster.NameOf(t.TableName)] == t.Verdict
	})
	return roster.Outcome{
		ComparedTables: roster.TablesOf(res, j.source.UUID, j.replica.UUID),
		Before:         []roster.Compared{j.roster.Compared(j.source), j.roster.Compared(j.replica)},
		Accepted:       j.accepted,
	}
}

// store gives an outcome to the cluster, unless the servers have changed.
func (j *job) store(ctx context.Context, o roster.Outcome) error {
	if err := j.catchUp(ctx); err != nil { // a verdict must not end a name that has gone to another table since
		return err
	}
	if err := j.endRepeated(ctx, distrust.Scope{Tables: o.Different}); err != nil {
		return err
	}
	if err := j.Fleet.Store.While(j.holds).NoteOutcome(ctx, o); err != nil {
		return err
	}
	for _, name := range o.Equal {
		j.stored[name] = compare.Equal
	}
	for _, name := range o.Different {
		j.stored[name] = compare.Different
		j.Log.Warn("a suspect table differs", "server", j.replica.Name, "table", name,
			"next_step", "see `kingbus check`")
	}
	return nil
}

// endRepeated makes the tables of recurring statements suspect again, if they are among some that were not equal.
func (j *job) endRepeated(ctx context.Context, unequal distrust.Scope) error {
	return j.Fleet.Store.EndRepeated(ctx, func(x distrust.Record) bool {
		ours := slices.ContainsFunc(j.tasks, func(t *task) bool { return t.ID == x.ID })
		return ours && (unequal.More || slices.ContainsFunc(unequal.Tables, x.Has))
	})
}
