package prepare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// cloneStatus asks for the last copy that a server has got. donors is NULL after a restart.
const cloneStatus = "SELECT state AS state, error_message AS error, @@GLOBAL.clone_valid_donor_list AS donors " +
	"FROM performance_schema.clone_status"

const cloneRunning = "In Progress"

// copies reports whether the plan copies the source to a server.
func (p *Plan) copies(s *server) bool {
	return s.empty && s != p.source() && p.whyNoCopy(s) == ""
}

// lookAtDonor sets the crashes of the source if it would be copied. Only the cluster knows them, and it would trust
// the copy.
func (p *Plan) lookAtDonor(ctx context.Context) error {
	src := p.source()
	if !src.managed || !slices.ContainsFunc(p.replicas(), func(s *server) bool { return s.empty }) {
		return nil
	}
	found, err := p.opts.Cluster.Findings(ctx, src.Name)
	src.crashes = slices.DeleteFunc(found, func(f health.Finding) bool {
		return f.ID != health.CrashedRelaxed && f.ID != health.CrashedUnsynced
	})
	return err
}

// whyNoCopy returns why an empty server cannot get a copy of the source, or "".
func (p *Plan) whyNoCopy(s *server) string {
	src := p.source()
	donor := health.Case{State: src.State, Recipient: &s.State, Accepted: p.view.Accepted}
	refused := health.Judge(donor).With(health.BlocksCopy | health.Doubt)
	switch {
	case p.opts.NoClone && !s.MariaDB():
		return "--no-clone is given"
	case len(src.crashes) > 0:
		return src.Name + ": " + src.crashes[0].Text
	case len(refused) > 0:
		return refused[0].Text
	case !p.fits(s):
		return "it or the source needs other changes first"
	}
	return ""
}

// planCopy copies the source to an empty server, and makes that a replica of kingbus. The server
// restarts read-only, so neither applications nor the source's scheduled events write to the copy.
func (p *Plan) planCopy(s *server) {
	src := p.source()
	before := []string{"SET GLOBAL read_only = ON", instance.AllowWrites} // CLONE has to remove the old data
	if s.SemiSync {
		before = append(before, s.Set(s.SemiSyncVariable("enabled"), "OFF"))
	}
	clone := fmt.Sprintf("CLONE INSTANCE FROM %s@%s:%d IDENTIFIED BY %s", instance.Literal(p.opts.Account.User),
		instance.Literal(src.Host), src.Port, instance.Literal(p.opts.Account.Password))
	if src.tls {
		clone += " REQUIRE SSL"
	}
	copying := []string{
		"SET PERSIST_ONLY super_read_only = ON, PERSIST_ONLY read_only = ON",
		"SET GLOBAL clone_valid_donor_list = " + instance.Literal(src.Address()), clone,
	}
	what := "it has no tables: REPLACE ITS DATA AND ACCOUNTS with a copy of " + src.Name + ", and restart it"
	p.addAt(s, what, slices.Concat(before, copying), func(ctx context.Context, op Operator) error {
		if err := p.exec(ctx, s, before...); err != nil {
			return err
		}
		if err := p.on(ctx, s, func(c mysqlctl.Conn) error { return stillEmpty(ctx, c) }); err != nil {
			return err
		}
		// CLONE knows no pinned keys, so this login verifies the source for it.
		if err := p.on(ctx, src, func(mysqlctl.Conn) error { return nil }); err != nil {
			return err
		}
		return p.copy(ctx, op, s, copying)
	})
	p.planAdd(s)
	p.planRejoin(s)
}

func stillEmpty(ctx context.Context, c mysqlctl.Conn) error {
	empty, _, err := isEmpty(ctx, c)
	if err == nil && !empty {
		err = errors.New(
			"it is no longer empty, and keeps its data. SET GLOBAL read_only = OFF makes it writable again",
		)
	}
	return err
}

// copy runs the statements of a copy, and waits until the server has restarted with it.
func (p *Plan) copy(ctx context.Context, op Operator, s *server, statements []string) error {
	op.Note("performance_schema.clone_progress of " + s.Name + " shows the progress")
	err := p.exec(ctx, s, statements...)
	switch { // after a lost connection, the copy continues
	case wire.IsCode(err, wire.ErRestartRefused):
		op.Note(s.Name + " has the copy, and is down, because no supervisor starts it again: start it now")
	case wire.Alive(err), errors.Is(err, errNoResponse):
		return err
	}
	return await(ctx, op, func(ctx context.Context) error {
		var status map[string]string
		err := p.on(ctx, s, func(c mysqlctl.Conn) (err error) {
			status, err = instance.Row(ctx, c, cloneStatus)
			return err
		})
		switch {
		case err != nil && !wire.Alive(err): // its recovery can take long
			return busyError(s.Name + " does not answer. If no supervisor starts it after the copy, start it now")
		case err != nil:
			return err
		case status["state"] == "Completed" && status["donors"] == "":
			return nil
		case status["state"] == "Failed":
			return Final(fmt.Errorf("the copy to %s has failed: %s", s.Name, status["error"]))
		case status["state"] == cloneRunning:
			return busyError(s.Name + " has not restarted with the copy yet")
		}
		return errors.New(s.Name + " shows no copy in performance_schema.clone_status")
	})
}
