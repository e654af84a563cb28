package prepare

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/failover/mysqlctl"
)

// A failover waits until the new source has applied its backlog. Parallel workers share their syncs, so they help
// even with few cores. A plan replaces only defaults, and only where commits keep their order.

// workers is the number of workers.
const workers = "16"

const (
	mysqlWorkers = "replica_parallel_workers"
	mariaWorkers = "slave_parallel_threads"
	tracking     = "binlog_transaction_dependency_tracking"
)

// hasDefault reports whether a variable has a value that nobody has chosen, under any of its names.
func (s *server) hasDefault(name, value string) bool {
	return s.Variables[name] == value && !slices.Contains(s.chosen, name) &&
		!slices.Contains(s.chosen, strings.Replace(name, "replica_", "slave_", 1))
}

// reorders reports whether the workers of a MySQL may commit in another order than its source.
func (s *server) reorders() bool {
	return !s.On("replica_preserve_commit_order") || s.Variables["replica_parallel_type"] == "DATABASE"
}

// planAppliers lets a server apply in parallel. The source needs that after a switchover.
func (p *Plan) planAppliers(s *server) {
	excluded := s != p.source() && (s.peculiarity() != "" || s.Priority == mysqlctl.Never)
	if len(p.replicas()) == 0 || !p.controls(s) || excluded || len(s.Others) > 0 {
		return
	}
	if s.MariaDB() {
		p.planMariaAppliers(s)
		return
	}
	if s.Blind() { // it does not show who has set a variable
		return
	}
	if s.hasDefault(mysqlWorkers, "4") && !s.reorders() {
		p.addSQL(s, "apply with "+workers+" workers from the next start of replication, which shortens a failover",
			s.Set(mysqlWorkers, workers))
	}
	// With WRITESET, a replica that reorders also does that to the commits of one session.
	if s.hasDefault(tracking, "COMMIT_ORDER") && s.On("transaction_write_set_extraction") && !p.partial &&
		!slices.ContainsFunc(p.servers, (*server).reorders) {
		p.addSQL(s, "log which transactions replicas can apply in parallel, as MySQL 8.4 does",
			s.Set(tracking, "'WRITESET'"))
	}
}

func (p *Plan) planMariaAppliers(s *server) {
	if !s.hasDefault(mariaWorkers, "0") || !s.hasDefault("slave_parallel_workers", "0") ||
		!s.hasDefault("slave_parallel_mode", "optimistic") || !p.oneDomain() {
		return
	}
	if s.Variables["slave_transaction_retries"] == "0" { // the threads resolve their conflicts with a retry
		return
	}
	const what = "apply with " + workers + " threads until its restart, which shortens a failover"
	set := s.Set(mariaWorkers, workers)
	advice := s.Name + " applies with one thread. For a shorter failover, add " + mariaWorkers + " = " + workers +
		" to its configuration"
	switch {
	case s.Channel == nil:
		p.addSQL(s, what, set)
	case s != p.source() && p.attaches(s) && s.mayPause(): // MariaDB refuses the change while it replicates
		const stop, start = "STOP SLAVE", "START SLAVE"
		p.addAt(s, what, []string{stop, set, start}, func(ctx context.Context, op Operator) error {
			return p.paused(ctx, op, s, stop, func() error {
				if err := p.exec(ctx, s, set); err != nil { // an interrupted move may have left a running channel
					op.Note(advice + ": " + err.Error())
				}
				return p.exec(ctx, s, start)
			})
		})
	default:
		p.warn("%s", advice)
	}
}

// mayPause reports whether it is harmless to restart the replication of a MariaDB. That drops its relay log, or
// changes its gtid_slave_pos if it replicates by position. Commits may wait for a semi-sync replica.
func (s *server) mayPause() bool {
	return s.Replicating && s.Channel.Connected() && s.Channel.Lag() == 0 && s.Channel["Using_Gtid"] != "No" &&
		!s.On("rpl_semi_sync_slave_enabled")
}

// oneDomain reports whether all MariaDB servers use the same GTID domain. Threads keep no order between domains.
func (p *Plan) oneDomain() bool {
	domains := map[string]bool{}
	for _, s := range p.servers {
		domains[s.Variables["gtid_domain_id"]] = true
		for _, sid := range s.Executed.SIDs() {
			domain, _, _ := sid.Maria()
			domains[strconv.FormatUint(uint64(domain), 10)] = true
		}
	}
	return len(domains) == 1
}
