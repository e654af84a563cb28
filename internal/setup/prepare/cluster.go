package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// This file has the steps that change the cluster, or wait for it.

// login returns the flags that name kingbus's account at a server.
func (p *Plan) login(s *server) []string {
	flags := []string{"--user", p.opts.Account.User, "--password-file", cmp.Or(p.opts.PasswordFile, "-")}
	if s.CA != "" {
		flags = append(flags, "--ssl-ca", s.CA)
	}
	return flags
}

// planFollow lets the cluster follow the source.
func (p *Plan) planFollow() {
	src := p.source()
	if p.view.Source == "" {
		args := []string{"source", "change", "--host", src.Host, "--port", strconv.Itoa(int(src.Port))}
		if p.start != "" {
			args = append(args, "--start", p.start)
			p.warn("kingbus will not get the older binlog of %s, which has transactions without GTIDs. A restore "+
				"needs a newer backup", src.Name)
		}
		p.add(Step{
			What:     "make " + src.Name + " the source of the cluster",
			Commands: []string{command(append(args, p.login(src)...)...)},
			run: func(ctx context.Context, _ Operator) error {
				return p.opts.Cluster.SetSource(ctx, src.as(p.opts.Account), p.start)
			},
		})
	}
	if p.awaitsKey() {
		return
	}
	if p.view.Source == "" || p.view.Stopped {
		p.add(Step{
			What: "start replication from " + src.Name, Commands: []string{command("source", "start")},
			run: func(ctx context.Context, op Operator) error { return await(ctx, op, p.opts.Cluster.Start) },
		})
	}
	if !p.view.Connected && src.On("log_bin") {
		p.addWait("wait until kingbus follows "+src.Name, func(ctx context.Context) error {
			_, err := p.connected(ctx)
			return err
		})
	}
}

// connected returns the state of the cluster, or an error unless it receives the binlog.
func (p *Plan) connected(ctx context.Context) (View, error) {
	view, err := p.opts.Cluster.View(ctx)
	if err == nil && !view.Connected {
		err = errors.New("kingbus does not follow the source: " + cmp.Or(view.Problem, "see `kingbus source show`"))
	}
	return view, err
}

// closeBehind is how far kingbus may be behind the source when commits begin to wait for it.
const closeBehind = time.Second

// catchUp waits until kingbus has all that the source has now, and is close behind it.
func (p *Plan) catchUp(ctx context.Context, op Operator) error {
	const rounds = 5 // a kingbus that is still further behind then is as fast as it gets
	for range rounds {
		var st instance.State
		err := p.on(ctx, p.source(), func(c mysqlctl.Conn) (err error) {
			st, err = c.State(ctx)
			return err
		})
		if err != nil {
			return err
		}
		began := time.Now()
		err = await(ctx, op, func(ctx context.Context) error {
			view, err := p.connected(ctx)
			if lacks := st.Errant(view.Executed); err == nil && !lacks.IsEmpty() {
				err = busyError(fmt.Sprintf("kingbus still lacks %d transactions of the source", lacks.Count()))
			}
			return err
		})
		if err != nil || time.Since(began) < closeBehind {
			return err
		}
	}
	return nil
}

// checkAddable returns the refusal that the cluster would give in the step of planAdd.
func (p *Plan) checkAddable(s *server) error {
	limits := p.lacksOf(s).With(health.BlocksControl)
	if s.managed || p.followsOnly(s) || len(limits) != 1 || !limits.Contains("starts_writable") {
		return nil
	}
	return fmt.Errorf("%s: %w", s.Name, limits.Refusal())
}

// planAdd makes a server a managed one.
func (p *Plan) planAdd(s *server) {
	// failover=follow needs GTIDs. An older replica gets the account only by replication.
	older := s.Followable() && s.On("gtid_mode") && (s == p.source() || s.Replicating || len(s.accounts) == 0)
	if s.managed || !s.Manageable() && !older || s != p.source() && p.inherits(s) {
		return
	}
	what, args := "manage "+s.Name, []string{"server", "add", s.Name, s.Address()}
	if s.Priority != "" {
		what, args = what+" with the priority "+s.Priority.String(), append(args, "--priority", s.Priority.String())
	}
	if s == p.source() && !p.followsOnly(s) && !s.MariaDB() {
		what += ": after each restart, it is read-only until kingbus follows it again"
	}
	p.add(Step{
		What:     what,
		Commands: []string{command(append(args, p.login(s)...)...)},
		run: func(ctx context.Context, op Operator) error {
			// A replica of a managed service gets the account by replication.
			return await(ctx, op, func(ctx context.Context) error {
				err := p.opts.Cluster.Add(ctx, s.as(p.opts.Account))
				if err == nil {
					return nil
				}
				managed, unknown := p.opts.Cluster.Managed(ctx) // the reply to the change may have been lost
				if slices.ContainsFunc(managed, func(m mysqlctl.Server) bool { return m.Address() == s.Address() }) {
					return nil
				}
				return cmp.Or(unknown, err)
			})
		},
	})
}

// fits reports whether a server could be a replica of kingbus.
func (p *Plan) fits(s *server) bool {
	lacks := p.lacksOf(s)
	return p.controls(s) && (s.MariaDB() || s.Persists() && (p.changesGTIDs() || !lacks.Contains("gtid_mode"))) &&
		!lacks.Contains(health.OtherVersion, "other_flavour", "performance_schema", "other_channel")
}

// attaches reports whether the plan makes a server with data a replica of kingbus.
func (p *Plan) attaches(s *server) bool {
	src := p.source()
	switch {
	case s.empty || !p.fits(s) || s.Channel["Last_SQL_Error"] != "" || p.whyStays(s) != "":
		return false
	case s.Channel == nil: // a copy of the source that no application writes to
		return s.ReadOnly && p.sharesHistory(s)
	case p.upstream(s) != nil: // the commits of the source may wait for this replica
		count := src.Variables[src.SemiSyncVariable("wait_for_replica_count")]
		return !src.SemiSync || (count == "" || count == "1") && refusesAcknowledgements(p.view) == nil
	}
	return !s.Replicating && strings.HasPrefix(s.Channel["Source_User"], "kingbus-") // an interrupted rejoin
}

// planAttach makes a server with data a replica of kingbus.
func (p *Plan) planAttach(s *server) {
	if !p.attaches(s) {
		if p.controls(s) && s.managed && s.Replicating && s.On("read_only") &&
			s.Variables["super_read_only"] == "OFF" {
			p.addSQL(s, "make it read-only again after an interrupted step", instance.RefuseWrites)
		}
		return
	}
	if p.upstream(s) != nil && p.source().SemiSync {
		p.planAcknowledging()
	}
	p.planRejoin(s)
}

// canContinue returns an error if a server lacks transactions that kingbus cannot send.
func (p *Plan) canContinue(ctx context.Context, s *server) error {
	view, err := p.connected(ctx)
	if err == nil {
		err = p.hasApplied(ctx, s, view.Purged)
	}
	if errors.Is(err, errStopped) {
		err = Final(fmt.Errorf("%s lacks transactions that kingbus cannot send, and does not replicate: start its "+
			"replication, or copy the data to it again", s.Name))
	}
	return err
}

// Final marks an error of a Cluster that another attempt would get, too.
func Final(err error) error { return finalError{err} }
