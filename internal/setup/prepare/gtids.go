package prepare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// This file has MySQL's procedure that turns GTIDs on while clients write. Each server reaches a
// stage before any server gets the next one. Otherwise, a replica would refuse the transactions of
// its source.

// changesGTIDs reports whether the plan turns GTIDs on.
func (p *Plan) changesGTIDs() bool {
	possible := !slices.ContainsFunc(p.servers, func(s *server) bool { return s.MariaDB() || !p.controls(s) })
	return possible && slices.ContainsFunc(p.servers, func(s *server) bool { return s.Needs(instance.GTIDOn) })
}

// checkReplication refuses to turn GTIDs on if that could stop a replica.
func (p *Plan) checkReplication(ctx context.Context, view View) error {
	clients, err := p.opts.Cluster.Clients(ctx)
	if err != nil {
		return err
	}
	var strangers []string
	for _, s := range p.servers {
		if !s.Needs(instance.GTIDOn) {
			continue
		}
		ofKingbus := slices.ContainsFunc(clients, func(c Client) bool { return c.UUID == s.Variables["server_uuid"] })
		switch {
		case s.Channel != nil && !s.Replicating:
			return fmt.Errorf("%s has to apply all transactions before it gets GTIDs, but its replication is "+
				"stopped: run START REPLICA there", s.Name)
		case len(s.Others) > 0 || s.Channel != nil && p.upstream(s) == nil && !ofKingbus:
			return fmt.Errorf("%s replicates from a server that this command does not know. All servers must get "+
				"GTIDs together: name its source, too", s.Name)
		}
		found, err := p.strangersAt(ctx, s, view)
		if err != nil {
			return err
		}
		strangers = append(strangers, found...)
	}
	for _, c := range clients {
		if p.source().Needs(instance.GTIDOn) && p.named(c.UUID) == nil &&
			!slices.Contains(p.opts.IgnoreClients, c.User) {
			strangers = append(strangers, c.User+" from "+c.Address+" at kingbus")
		}
	}
	if len(strangers) == 0 {
		return nil
	}
	return fmt.Errorf("GTIDs would stop a replica that does not get them, too, and this command does not know all "+
		"of these clients of the binlog: %s. Name each replica as another HOST. For a client that needs no change, "+
		"such as a CDC tool, give --ignore-client USER", strings.Join(strangers, ", "))
}

// named returns the server of the plan that has a server_uuid, or nil.
func (p *Plan) named(uuid string) *server {
	for _, s := range p.servers {
		if s.Variables["server_uuid"] == uuid {
			return s
		}
	}
	return nil
}

// strangersAt returns the binlog clients of a server, if there are more than the plan knows. The
// server does not show which connection belongs to which replica.
func (p *Plan) strangersAt(ctx context.Context, s *server, view View) (clients []string, err error) {
	err = p.on(ctx, s, func(c mysqlctl.Conn) error {
		dumps, err := instance.Rows(ctx, c, "SELECT user AS user, host AS host "+fromDumps+" ORDER BY id")
		if err != nil {
			return err
		}
		replicas, err := instance.Rows(ctx, c, "SHOW REPLICAS")
		own := slices.ContainsFunc(
			dumps,
			func(dump map[string]string) bool { return dump["user"] == p.opts.Account.User },
		)
		known := 0
		for _, replica := range replicas {
			if named := p.named(replica["Replica_UUID"]); named != nil && !p.ignores(named.Channel["Source_User"]) {
				known++
			} else if replica["Replica_UUID"] == view.UUID && !own { // kingbus follows with another account
				known++
			}
		}
		for _, dump := range dumps {
			if !p.ignores(dump["user"]) {
				clients = append(clients, dump["user"]+" from "+dump["host"]+" at "+s.Name)
			}
		}
		if len(clients) <= known {
			clients = nil
		}
		return err
	})
	return clients, err
}

// ignores reports whether the binlog clients of an account need no change for GTIDs.
func (p *Plan) ignores(user string) bool {
	return user == p.opts.Account.User || slices.Contains(p.opts.IgnoreClients, user)
}

// findStart sets p.start for a new cluster. With GTIDs on, MySQL refuses to send the older files
// that have transactions without them.
func (p *Plan) findStart(ctx context.Context) error {
	src := p.source()
	if p.view.Source != "" || !p.view.Executed.IsEmpty() || !src.On("gtid_mode") || !src.On("log_bin") {
		return nil
	}
	return p.on(ctx, src, func(c mysqlctl.Conn) error {
		files, err := instance.Rows(ctx, c, "SHOW BINARY LOGS")
		for _, file := range files {
			// The first transaction comes after the format and the previous GTIDs.
			first, err := instance.Row(
				ctx,
				c,
				"SHOW BINLOG EVENTS IN "+instance.Literal(file["Log_name"])+" LIMIT 2, 1",
			)
			if first["Event_type"] == "Anonymous_Gtid" {
				p.start = "current"
			}
			if err != nil || p.start != "" {
				return err
			}
		}
		return err
	})
}

func (p *Plan) planGTIDs() {
	p.planStage(instance.GTIDWarn, "log each statement that GTIDs forbid")
	if slices.ContainsFunc(
		p.servers,
		func(s *server) bool { return s.Needs(instance.GTIDEnforce) && p.takesWrites(s) },
	) {
		p.add(Step{
			What: "continue only if you confirm that the applications have run all their kinds of statements, and " +
				"that the error logs have no \"Statement violates GTID consistency\"",
			run: p.confirmGTIDs,
		})
	}
	p.planStage(instance.GTIDEnforce, "refuse statements that GTIDs forbid")
	p.planStage(instance.GTIDOffPermissive, "accept transactions with GTIDs")
	p.planStage(instance.GTIDOnPermissive, "give each new transaction a GTID")
	src := p.source()
	if src.Needs(instance.GTIDOn) {
		p.planNoAnonymous(src)
		// Replicas apply in order. So one that has this transaction also has all those without a
		// GTID.
		p.addSQL(src, "write a transaction with a GTID, which changes nothing", "FLUSH ENGINE LOGS")
		p.add(Step{What: "wait until kingbus and all replicas have the gtid_executed of " + src.Name, run: p.drain})
	}
	for _, s := range p.replicas() {
		if s.Needs(instance.GTIDOn) && !s.empty {
			p.planNoAnonymous(s)
		}
	}
	p.planStage(instance.GTIDOn, "require GTIDs")
}

func (p *Plan) planStage(stage instance.Stage, what string) {
	for _, s := range p.servers {
		if s.Needs(stage) {
			p.addSQL(s, what, s.Set(stage.Variable, stage.Value))
		}
	}
}

// takesWrites reports whether applications may write to a server. A server without data has none, and
// those of a replica write at the source.
func (p *Plan) takesWrites(s *server) bool {
	return !s.empty && (s == p.source() || s.Channel == nil && !s.On("read_only"))
}

// confirmGTIDs is the stop at WARN. It can take days, so it checks the replicas again.
func (p *Plan) confirmGTIDs(ctx context.Context, op Operator) error {
	err := p.on(ctx, p.source(), func(c mysqlctl.Conn) error {
		since, err := observed(ctx, c)
		if err == nil && p.source().Needs(instance.GTIDEnforce) {
			op.Note(p.Source + " has looked for such statements for " + since.String())
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := op.ConfirmGTIDs(ctx); err != nil {
		return err
	}
	for _, s := range p.servers {
		if err := p.on(ctx, s, func(c mysqlctl.Conn) error { return checkViolations(ctx, c, s) }); err != nil {
			return err
		}
	}
	return await(ctx, op, func(ctx context.Context) error { // the source may still list an old link of kingbus
		view, err := p.connected(ctx)
		if err != nil {
			return err
		}
		return p.checkReplication(ctx, view)
	})
}

// planNoAnonymous waits until a server has no open transaction without a GTID.
func (p *Plan) planNoAnonymous(s *server) {
	const show = "SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'"
	p.addAt(s, "wait until this count is 0", []string{show}, func(ctx context.Context, op Operator) error {
		return await(ctx, op, func(ctx context.Context) error {
			return p.on(ctx, s, func(c mysqlctl.Conn) error {
				row, err := instance.Row(ctx, c, show)
				if err == nil && row["Value"] != "0" {
					err = busyError(row["Value"] + " transactions without a GTID are still open")
				}
				return err
			})
		})
	})
}

// drain waits until kingbus and the replicas have all that the source has now.
func (p *Plan) drain(ctx context.Context, op Operator) error {
	var executed gtid.Set
	err := p.on(ctx, p.source(), func(c mysqlctl.Conn) (err error) {
		executed, err = c.Executed(ctx)
		return err
	})
	if err == nil {
		err = p.catchUp(ctx, op)
	}
	for _, s := range p.replicas() {
		if err == nil && s.Channel != nil {
			err = await(ctx, op, func(ctx context.Context) error { return p.hasApplied(ctx, s, executed) })
		}
	}
	return err
}

var errStopped = errors.New("it does not replicate; check SHOW REPLICA STATUS on it")

// hasApplied returns an error unless a replica has a set of transactions.
func (p *Plan) hasApplied(ctx context.Context, s *server, set gtid.Set) error {
	return p.on(ctx, s, func(c mysqlctl.Conn) error {
		st, err := c.State(ctx)
		switch {
		case err != nil || st.Lacks(set).IsEmpty():
			return err
		case !st.Replicating:
			return errStopped
		case st.Channel.Delay() > 0:
			return busyError("it applies transactions with a delay of " + st.Channel.Delay().String())
		}
		return busyError("it has not applied all transactions yet")
	})
}
