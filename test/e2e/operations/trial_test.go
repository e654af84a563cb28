package operations

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/ledger"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
	"kingbus/test/kit/zones"
)

// trial is one case at a site, from a healthy cluster to a healthy cluster.
type trial struct {
	*site
	*outcome
	history

	// These roles are from the last time at which the cluster was healthy.
	source, replica, leader *machine
	// term is that of the last leader that the trial has seen.
	term uint64
	// during is what the status has last said during the fault.
	during string

	customers customers
	metrics   *recording
	repairs   []func()
	logDisk   *zones.Disk // see moveLog
}

const (
	// leastTime is how long each fault lasts. All timeouts that detect a fault are shorter.
	leastTime = 15 * time.Second
	// handOverLimit is how long a slow leader may stay.
	handOverLimit = 4 * time.Minute
	// operatorPatience is how long a repaired cluster gets to heal without a command.
	operatorPatience = 75 * time.Second
	lookPause        = time.Second
)

// run fills the outcome. It ends the test of the site only if the site is of no further use.
func (r *trial) run() {
	defer r.report()
	defer r.repair() // a process on a hanging disk cannot be killed
	if r.site.moved && (r.mustHandOver() || r.harmless) {
		r.forgetMoves()
	}
	r.awaitHealth()
	targets := r.targets()
	if r.setUp != nil {
		r.setUp(r, targets[0])
		r.awaitHealth()
	}
	stop := r.openShop()
	defer stop()
	if r.setUp == nil { // the leader may have moved
		r.awaitHealth()
		targets = r.targets()
	}
	r.note("%s %v; %s leads, and %s is the source", r.single, targets, r.leader, r.source)
	r.customers.forget()
	r.began = time.Now()
	for _, m := range targets {
		r.hit(r, m)
	}
	r.observe()
	r.failures, r.site.moved = r.customers.failures(), r.site.moved || r.deposed
	r.note("repair")
	r.repair()
	r.recover()
	stop()
	r.compare()
	r.finished = true
}

// report logs the outcome. An unusual one gets all notes, in the order of their times.
func (r *trial) report() {
	for _, c := range r.customers {
		c.mu.Lock()
		r.notes = append(r.notes, c.hangs...)
		c.mu.Unlock()
	}
	slices.Sort(r.notes)
	if err := r.judge(); err != nil {
		// The summary of test/tier has only the first line.
		r.t.Errorf("%s %s\n%v\n%s\nto repeat: -cases '^%s$'",
			r.row(), r.during, err, strings.Join(r.notes, "\n"), r.single)
	} else if r.pause > promisedPause || r.command != "" {
		r.t.Logf("%s\n%s", r.row(), strings.Join(r.notes, "\n"))
	} else {
		r.t.Log(r.row())
	}
}

func (r *trial) targets() []*machine {
	var others []*machine
	for _, name := range nodeNames {
		if name != r.leader.name {
			others = append(others, r.machines[name])
		}
	}
	return map[role][]*machine{
		source: {r.source}, replica: {r.replica}, leader: {r.leader}, follower: others[:1], followers: others,
		archive: {{disk: r.archive}}, resolver: {{}}, nobody: {{}},
	}[r.at]
}

func (r *trial) later(repair func()) { r.repairs = append(r.repairs, repair) }

// repair runs the planned steps in reverse order, even if one of them fails.
func (r *trial) repair() {
	defer r.hosts.Heal()
	for _, step := range r.repairs {
		defer step()
	}
	r.repairs = nil
}

// background runs jobs until stop is called.
func (r *trial) background(jobs ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	for _, job := range jobs {
		running.Go(func() { job(ctx) })
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

// openShop starts the writers and the recording, and waits until each writer has committed.
func (r *trial) openShop() (stop func()) {
	for zone, node := range nodeNames {
		wait.For(r.t, "HAProxy to choose "+node, rig.Paced(lookPause, func() error {
			return r.shop.use(zone, func(db *sql.DB) error {
				var user string
				err := db.QueryRowContext(r.t.Context(), "SELECT USER()").Scan(&user)
				return cmp.Or(err, wait.That(user == "app@"+r.hosts.All[node].Address, "the user is %s", user))
			})
		}))
	}
	r.customers, r.metrics = newCustomers(), &recording{start: time.Now()}
	r.monitor.scrape(r.t.Context(), r.metrics)
	jobs := []func(context.Context){func(ctx context.Context) {
		for ctx.Err() == nil {
			r.monitor.scrape(ctx, r.metrics)
		}
	}}
	for _, c := range r.customers {
		jobs = append(jobs, func(ctx context.Context) { r.shop.serve(ctx, c) })
	}
	stop = r.background(jobs...)
	wait.For(r.t, "writes before the fault", func() error { return r.customers.flow(r.metrics.start) })
	return stop
}

// supervise starts the processes that have ended, as systemd does.
func (r *trial) supervise() {
	for _, m := range r.machines {
		if !m.down && !m.running() {
			r.note("start of %s", m)
			m.start()
		}
	}
}

// look returns the status, and notes each new verdict.
func (r *trial) look() (api.Status, error) {
	r.supervise()
	s, found := r.monitor.status(r.t.Context())
	if !found {
		return s, errors.New("no node responds")
	}
	v := s.Verdict
	said := fmt.Sprintf("leader %q, source %s: writes %s, loss %s, failover %s", s.Cluster.Leader, s.Source.Address,
		v.Writes.Code, v.Loss.Code, v.Failover.Code)
	if said != r.said {
		r.said = said
		r.note("%s\n\t%s | %s | %s", said, v.Writes.Text, v.Loss.Text, v.Failover.Text)
	}
	return s, nil
}

// observe watches while the fault lasts, until all writers get on or the outage is announced.
func (r *trial) observe() {
	hit, evaluated := time.Now(), time.Now()
	evaluate := func() {
		r.alerts, evaluated = r.metrics.alerts(r.t, filepath.Join(r.dir, r.single.String()+".json")), time.Now()
	}
	for done := false; !done; {
		rig.Pause(r.t.Context(), lookPause)
		s, err := r.look()
		var present time.Duration
		present, r.pause = r.customers.waits()
		r.stuck, r.lasted = r.customers.flow(hit), time.Since(r.began)
		if err == nil {
			r.during = s.Verdict.Failover.Text + " | " + s.Verdict.Loss.Text
			r.admitted = r.admitted || present > promisedPause && s.Verdict.Writes.Code != verdict.WritesFree
			r.deposed = r.deposed || s.Node.Leader && s.Cluster.Leader != r.leader.name
			r.replaced = r.replaced || s.Source.Connected && s.Source.ServerID == r.replica.server.ServerID
			if s.Node.Leader && s.Node.Term > r.term {
				r.term, r.moves = s.Node.Term, r.moves+1
			}
		}
		switch {
		case r.lasted < max(leastTime, r.lasts):
		case r.mustHandOver():
			done = r.lasted > handOverLimit
		case r.stuck == nil, time.Since(hit) > alertLimit+scrapeInterval:
			done = true
		case r.admitted && r.at == r.pages && time.Since(evaluated) > 3*scrapeInterval:
			evaluate()
			_, done = r.page()
		}
	}
	evaluate()
}

// health returns nil if the cluster can survive the next fault. It sets the roles.
func (r *trial) health() error {
	s, err := r.look()
	if err != nil || !s.Node.Leader || !s.Source.Connected {
		return cmp.Or(err, errors.New("no leader follows a source"))
	}
	r.leader, r.term = r.machines[s.Cluster.Leader], s.Node.Term
	r.source, r.replica = r.machines[serverNames[0]], r.machines[serverNames[1]]
	if s.Source.ServerID != r.source.server.ServerID {
		r.source, r.replica = r.replica, r.source
	}
	v := s.Verdict
	return cmp.Or(allFit(s), wait.That(v.Writes.Code == verdict.WritesFree && v.Loss.Code == verdict.LossNothing &&
		v.Failover.Code == verdict.FailoverReady && v.Failover.To == r.replica.name, "the verdict is %+v", v))
}

func (r *trial) awaitHealth() { wait.For(r.t, "a healthy cluster", rig.Paced(lookPause, r.health)) }

// recover waits until the cluster is healthy, and new commits reach the replica. If that does not happen, an
// operator rejoins the replica.
func (r *trial) recover() {
	r.supervise()
	next := r.shop.lastID.Load() + 1
	healed := rig.Paced(lookPause, func() error {
		if err := cmp.Or(r.health(), r.customers.flow(r.began)); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(r.t.Context(), operatorPatience)
		defer cancel()
		_, err := r.replica.server.QueryValue(ctx, fmt.Sprint("SELECT id FROM shop.orders WHERE id >= ", next))
		return err
	})
	ctx, cancel := context.WithTimeout(r.t.Context(), operatorPatience)
	defer cancel()
	if err := wait.Until(ctx, healed); err != nil {
		r.note("no recovery without a command: %v", err)
		r.rejoin()
		wait.For(r.t, "the recovery after `"+r.command+"`", healed)
	}
}

// rejoin tries the commands for a replica, from the mildest on.
func (r *trial) rejoin() {
	db := r.replica.server
	try := func(command string) bool {
		out, err := r.leader.node.Run(append(strings.Fields(command), db.Name)...)
		r.note("kingbus %s %s: %s", command, db.Name, out)
		r.command = command
		return err == nil || strings.Contains(out, "may still be applied")
	}
	switch {
	case try("server rejoin"), try("server rejoin --rewind"):
	case db.Server.Flavour.MariaDB():
		rig.RebuildMaria(r.t, r.source.server.Instance, db.Instance)
		try("server rejoin")
		r.command = "mariadb-dump"
	default:
		stop := rig.Supervise(r.t, db.Instance)
		try("server rejoin --rebuild")
		stop()
	}
	db.ExpectCrash()
}

// compare checks that the source has each confirmed commit, and that both servers have the same rows.
func (r *trial) compare() {
	must(r.t, ledger.Compare(r.shop.All(), r.source.server.query("SELECT id FROM shop.orders"), ledger.Want{}).Err())
	wait.For(r.t, "the same rows on both servers", rig.Paced(lookPause, r.sameRows))
}

func (r *trial) sameRows() error {
	const sums = "CHECKSUM TABLE shop.orders, shop.stock, shop.images, shop.imports"
	want, got := r.source.server.query(sums), r.replica.server.query(sums)
	return wait.That(slices.EqualFunc(got, want, slices.Equal), "the replica has %v, want %v", got, want)
}
