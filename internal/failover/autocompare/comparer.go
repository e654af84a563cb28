// Package autocompare compares suspect tables as soon as a replica has applied the cause. So a suspicion lasts only as
// long as it takes to read its tables. It ends, or it becomes the finding rows_differ.
//
// Only the leader compares, with one replica at a time, and with the account for backups. While the cluster lacks that
// password, the timer of `kingbus server compare` does the work. The timer also gets what the leader leaves: tables
// whose writers would wait for a reader, and tables that stay unverified.
//
//   - comparer.go chooses the replica, and decides when it is ready.
//   - job.go runs one comparison, and stores its results.
//   - tasks.go has the decisions about tables, without I/O.
package autocompare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/ddlwatch"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/variable"
)

// Config has what a Comparer needs.
type Config struct {
	Fleet *fleet.Fleet
	// Dial sets no time limit for a response, because package compare has its own.
	Dial mysqlctl.Dialer
	// DDL is ddlwatch.Watcher.CatchUp.
	DDL     func(context.Context) (ddlwatch.Migration, error)
	Reports *meta.Reports
	Log     *slog.Logger
}

// Comparer compares suspect tables while its node leads.
type Comparer struct {
	Config
	leaders meta.Section[[]Progress]
	own     atomic.Pointer[[]Progress]
}

// Progress is what the leader does about the suspect tables of one replica.
type Progress struct {
	Server string `json:"server"`
	// Text names the table that is being compared, or says what the leader waits for.
	Text string `json:"text"`
	// Rows counts the rows of that table that were read. Estimate is the number of all its rows, or missing.
	Rows     uint64 `json:"rows,omitempty"`
	Estimate uint64 `json:"estimate,omitempty"`
}

func (p Progress) String() string {
	if p.Estimate == 0 {
		return p.Server + ": " + p.Text
	}
	return fmt.Sprintf("%s: %s, %d of about %d rows", p.Server, p.Text, p.Rows, p.Estimate)
}

// New returns a Comparer.
func New(cfg Config) *Comparer {
	c := &Comparer{Config: cfg, leaders: meta.NewSection[[]Progress](cfg.Reports, "comparing")}
	c.own.Store(new([]Progress))
	c.leaders.Report(func() []Progress { return *c.own.Load() })
	return c
}

// Progress returns that of the leader, on any node. Do not change it.
func (c *Comparer) Progress() []Progress {
	list := *c.own.Load()
	for _, other := range c.leaders.All() {
		if len(list) == 0 {
			list = other
		}
	}
	return list
}

// show replaces the progress of a replica. Without a text, it removes it.
func (c *Comparer) show(p Progress) {
	list := slices.DeleteFunc(slices.Clone(*c.own.Load()), func(old Progress) bool { return old.Server == p.Server })
	if p.Text != "" {
		p.Text = roster.Clip(p.Text)
		list = append(list, p)
	}
	slices.SortFunc(list, func(a, b Progress) int { return cmp.Compare(a.Server, b.Server) })
	c.own.Store(&list)
}

// Run compares until ctx ends.
func (c *Comparer) Run(ctx context.Context) error {
	fleet.WhileLeading(ctx, c.Fleet.Stream, func(ctx context.Context) {
		l := &leader{Comparer: c, replicas: map[string]*replica{}}
		l.run(ctx)
		c.own.Store(new([]Progress))
	})
	return nil
}

const (
	lookEvery = 500 * time.Millisecond
	// skipTime is the pause for a replica that cannot be compared now.
	skipTime = 3 * time.Second
	// The pause after a failure begins with firstFailure, and doubles up to longestFailure.
	firstFailure, longestFailure = 5 * time.Second, 10 * time.Minute
)

// leader is the state of one leadership.
type leader struct {
	*Comparer
	replicas map[string]*replica // by name
}

// replica is what the leader remembers about a replica whose comparison is due.
type replica struct {
	// next is when the leader looks again, and served when its last comparison has ended.
	next, served time.Time
	// pause has followed the last failure, and login was the account then.
	pause time.Duration
	login password.Backup
	// interrupted are the tasks of its last comparison, if that has made way for urgent work. The cluster stores only a
	// limited number of their finished tables.
	interrupted tasks
	// blocked means that no other comparison needs to make way for it.
	blocked bool
	// awaited are the transactions that it must apply first, and since is when the leader began to wait for them.
	awaited gtid.Set
	since   time.Time
}

func (l *leader) run(ctx context.Context) {
	for ctx.Err() == nil {
		now := l.Fleet.Now()
		if err := l.tidy(ctx, now); err != nil && ctx.Err() == nil {
			l.Log.Warn("cannot change the settings of the cluster", "error", err)
			notify.Pause(ctx, skipTime)
			continue
		}
		l.turn(ctx)
		_, stored := password.BackupOf(now.Settings)
		if stored && slices.ContainsFunc(now.Wrong.Records, concerns) {
			notify.Pause(ctx, lookEvery)
		} else if _, err := l.Fleet.Store.Await(ctx, now.Revision); err != nil {
			return
		}
	}
}

// concerns reports whether a record can need the leader, now or later.
func concerns(x distrust.Record) bool {
	return x.Open() && (roster.ByLeader(x) || x.Reason == distrust.Repeated)
}

// tidy removes a password that the cluster must not have, and the records of statements that have stopped recurring.
func (l *leader) tidy(ctx context.Context, now *roster.Roster) error {
	if l.Fleet.Host.Variables().CompareSuspects == variable.CompareByTimer {
		err := l.Fleet.Store.Update(meta.Automatic(ctx), func(now *roster.Roster) (roster.Change, error) {
			return password.Forget(now.Settings, health.BackupUser), nil
		})
		if err != nil {
			return err
		}
	}
	_, stored := password.BackupOf(now.Settings)
	return l.Fleet.Store.EndRepeated(ctx, func(x distrust.Record) bool {
		age := time.Since(x.Found)
		// A result that cannot be renewed, for example at a replica that is down, does not count for ever.
		return !stored || age > roster.RepeatEvery && !roster.Recurred(x) || age > 2*roster.RepeatEvery
	})
}

// switching reports whether a switch may be changing the servers. A switchover can wait long in its first step, for
// example for the end of a migration, and then needs the result of the comparison.
func switching(now *roster.Roster) bool {
	sw := now.Last()
	return now.Switching() && (sw.Failover || sw.Promoted || sw.Step != roster.StepCheck)
}

// turn compares the replica that has waited longest, if one is due and ready.
func (l *leader) turn(ctx context.Context) {
	now := l.Fleet.Now()
	account, stored := password.BackupOf(now.Settings)
	login := account.Backup
	source, known := l.Fleet.Source()
	var due []mysqlctl.Server
	for _, s := range now.Managed() {
		if stored && known && len(tasksOf(now, source, s, time.Now())) > 0 {
			due = append(due, s)
			l.replicas[s.Name] = cmp.Or(l.replicas[s.Name], &replica{})
		}
	}
	for name := range l.replicas {
		if !slices.ContainsFunc(due, func(s mysqlctl.Server) bool { return s.Name == name }) {
			delete(l.replicas, name)
			l.show(Progress{Server: name})
		}
	}
	slices.SortStableFunc(due, func(a, b mysqlctl.Server) int {
		return cmp.Or(l.replicas[a.Name].served.Compare(l.replicas[b.Name].served), b.Priority.Rank()-a.Priority.Rank())
	})
	var chosen *job
	for _, s := range due {
		r := l.replicas[s.Name]
		if time.Now().Before(r.next) && r.login == login {
			continue
		}
		r.login = login
		channel, why := l.obstacle(ctx, now, s, r)
		r.blocked = why != "" && r.since.IsZero() // one that only lags is ready soon
		if why == "" && chosen == nil {
			chosen = &job{leader: l, source: source, replica: s, login: login, channel: channel}
		}
		l.show(Progress{Server: s.Name, Text: cmp.Or(why, "waiting for its turn")})
	}
	if chosen != nil {
		l.conclude(ctx, chosen, chosen.run(ctx))
	}
}

// obstacle returns why the comparison of a replica cannot begin now, or "".
func (l *leader) obstacle(
	ctx context.Context, now *roster.Roster, s mysqlctl.Server, r *replica,
) (_ instance.Channel, why string) {
	switch {
	case switching(now):
		return nil, "paused during the switch of the source"
	case !l.Fleet.Host.Link().Followed:
		return nil, "waiting for the source"
	case !now.Of(s.Name).Copying.Began.IsZero():
		return nil, "waiting for the end of its rebuild"
	case now.Partial(s.UUID).Exists():
		return nil, "skipped, because it has replicated only some tables"
	}
	ctx, cancel := context.WithTimeout(ctx, fleet.CheckTime)
	defer cancel()
	if r.since.IsZero() {
		r.awaited, r.since = l.Fleet.Stream.Status().Executed, time.Now()
	}
	st, err := l.Fleet.Polling().Read(ctx, s, instance.Settings|instance.GTIDs|instance.Channels)
	switch {
	case err != nil:
		why = "waiting until it responds"
	case st.Channel == nil || st.Channel["Replica_SQL_Running"] != "Yes" || !st.Channel.Connected():
		why = "waiting until it replicates"
	case st.Channel.Delay() > 0:
		why = "skipped, because it is a delayed replica"
	case !st.Channel.FiltersOnlyTables():
		why = "skipped, because its replication filter does not name tables"
	case !st.Lacks(r.awaited).IsEmpty():
		why = "waiting until it has applied the cause"
		if time.Since(r.since) < compare.DefaultWait { // a new history can withdraw transactions
			return nil, why
		}
	}
	r.since = time.Time{}
	if why != "" {
		r.next = time.Now().Add(skipTime)
	}
	return st.Channel, why
}

// conclude takes the end of a job.
func (l *leader) conclude(ctx context.Context, j *job, err error) {
	r := l.replicas[j.replica.Name]
	r.served = time.Now()
	if !slices.ContainsFunc(j.tasks, (*task).urgent) {
		r.interrupted = nil
	}
	if j.cut && err == nil {
		r.interrupted = j.tasks
	}
	if err == nil || ctx.Err() != nil || errors.Is(j.holds(l.Fleet.Now()), errOutdated) || errors.Is(err, errOutdated) {
		r.pause = 0
		l.show(Progress{Server: j.replica.Name})
		return
	}
	if r.pause == 0 {
		l.Log.Warn("cannot compare suspect tables", "server", j.replica.Name, "error", err, "next_step",
			nextStep(err, j.login.User))
	}
	r.pause = min(max(firstFailure, 2*r.pause), longestFailure)
	r.next, r.blocked = time.Now().Add(r.pause), true
	l.show(Progress{Server: j.replica.Name, Text: "failed, and will be tried again: " + err.Error()})
	_ = j.endRepeated(ctx, distrust.AllTables) // otherwise, tidy ends them
}

// nextStep returns the advice for a comparison that has failed.
func nextStep(err error, user string) string {
	if wire.LoginDenied(err) {
		return "if the password of " + user + " has changed, run `kingbus server prepare` with --backup-password-file"
	}
	return "none, unless `kingbus status` keeps showing this failure"
}
