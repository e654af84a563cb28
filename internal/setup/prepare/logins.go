package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// This file keeps two settings from stopping the logins of kingbus: max_connect_errors and init_connect.

// lookAtConnectErrors sets s.persistedErrors.
func (s *server) lookAtConnectErrors(ctx context.Context, c mysqlctl.Conn) error {
	if !s.Persists() {
		return nil
	}
	row, err := instance.Row(ctx, c, "SELECT variable_value AS value FROM performance_schema.persisted_variables "+
		"WHERE variable_name = "+instance.Literal(health.ConnectErrors))
	s.persistedErrors, _ = strconv.ParseUint(row["value"], 10, 64) // 0 without a row
	return err
}

// planConnectErrors keeps a server from blocking a node. It lowers neither the present nor the persisted limit.
func (p *Plan) planConnectErrors(s *server) {
	limit, err := strconv.ParseUint(s.Variables[health.ConnectErrors], 10, 64)
	if err != nil || p.followsOnly(s) {
		return
	}
	passing := s.Persists() && slices.Contains(s.assigned, health.ConnectErrors) &&
		s.persistedErrors < health.ManyConnectErrors
	if limit >= health.ManyConnectErrors && !passing {
		return
	}
	value := fmt.Sprint(max(limit, s.persistedErrors, health.ManyConnectErrors))
	p.addSQL(s, "raise max_connect_errors, so that badly configured clients cannot get a node blocked",
		s.Set(health.ConnectErrors, value))
	if !s.Persists() {
		line := health.ConnectErrors + " = " + value
		p.Left = append(p.Left, Left{Finding: health.Finding{
			ID: "max_connect_errors", Server: s.Name, Goals: []health.Goal{health.Failover},
			Text: "it loses " + line + " when it restarts", Config: []string{line},
		}})
	}
}

// firstUser returns the account of a link that does not have the managing account yet, or "".
func (p *Plan) firstUser() string {
	user := cmp.Or(p.view.User, p.opts.LinkUser)
	if p.view.Source == "" || user == p.opts.Account.User || p.followsOnly(p.source()) || p.awaitsKey() {
		return ""
	}
	return user
}

// audits reports whether init_connect of a server may write, and no operator has accepted that.
func (p *Plan) audits(s *server) bool { return p.lacksOf(s).Contains(health.InitConnect) }

// lookAtLink sets p.exempt.
func (p *Plan) lookAtLink(ctx context.Context) error {
	src, user := p.source(), p.firstUser()
	if user == "" || !p.audits(src) {
		return nil
	}
	name, _, err := p.auditedAccount(ctx, src, user)
	p.exempt = name == ""
	return err
}

// auditedAccount returns an account of a user that runs an init_connect which may write, and its privileges. name
// is "" if there is none. The administrator asks, because a login with that account can fail or hang.
func (p *Plan) auditedAccount(ctx context.Context, s *server, user string) (name string, g instance.Grants, err error) {
	if !s.WritesAtLogin() {
		return "", nil, nil
	}
	err = p.on(ctx, s, func(c mysqlctl.Conn) error {
		hosts, err := instance.Column(ctx, c, "SELECT host FROM mysql.user WHERE user = "+instance.Literal(user)+
			" ORDER BY host")
		for _, host := range hosts {
			account := instance.QuoteAccount(user + "@" + host)
			lines, err := instance.Column(ctx, c, "SHOW GRANTS FOR "+account)
			if g = instance.ParseGrants(lines); err != nil || !s.Exempts(g) {
				name = account
				return err
			}
		}
		return err
	})
	return name, g, err
}

// movesLink reports whether the plan gives the link the managing account. That account requires TLS if it can.
func (p *Plan) movesLink() bool {
	return p.linkAudited() && (!p.view.Plaintext || p.opts.Plaintext || !p.source().tls)
}

func (p *Plan) linkAudited() bool { return p.firstUser() != "" && p.audits(p.source()) && !p.exempt }

// warnOfLogins names the account that the link leaves, and the accounts that still run init_connect.
func (p *Plan) warnOfLogins() {
	const unused = "It may read the whole binlog, and no rotation changes its password: drop it then, unless " +
		"another client needs it"
	src, user := p.source(), p.firstUser()
	switch {
	case p.movesLink():
		p.warn("the account %s is unused after these steps. %s", user, unused)
	case p.linkAudited():
		p.warn("init_connect of %s may write at each login of %s, so a restart can stop all commits. The link has no "+
			"TLS, which %s needs. Turn it on and run this command again, or grant %s to %[2]s",
			src.Name, user, p.opts.Account.User, src.ExemptingGrant())
	case user != "":
		p.warn("the link logs in as %s until the first switchover or failover, and as %s afterwards. %[1]s is "+
			"unused from then on. %[3]s", user, p.opts.Account.User, unused)
	}
	others := slices.DeleteFunc([]string{p.opts.Reads.User, p.opts.Backup.User}, func(u string) bool { return u == "" })
	for _, s := range p.servers {
		if len(others) > 0 && p.audits(s) {
			p.warn("init_connect of %s may write at each login of %s. Such a login fails without the privileges for "+
				"that, and while the server is a replica. Let init_connect call a procedure that writes nothing for "+
				"the accounts of kingbus", s.Name, strings.Join(others, " and "))
		}
	}
}

// planLink moves the link to the managing account, which skips init_connect.
func (p *Plan) planLink() {
	if !p.movesLink() {
		return
	}
	account := p.opts.Account
	p.add(Step{
		What: fmt.Sprintf("move the link from %s to %s, which skips init_connect: commits with semi-sync wait "+
			"for a moment", p.firstUser(), account.User),
		Commands: []string{
			command("source", "stop"),
			command("source", "change", "--user", account.User, "--password-file", cmp.Or(p.opts.PasswordFile, "-")),
			command("source", "start"),
		},
		run: func(ctx context.Context, op Operator) error {
			if err := p.awaitManaging(ctx, op); err != nil {
				return err
			}
			if err := p.changeLogin(ctx, op); err != nil || !p.view.Connected { // planFollow waits then
				return err
			}
			return await(ctx, op, func(ctx context.Context) error {
				_, err := p.connected(ctx)
				return err
			})
		},
	})
}

// awaitManaging waits until the voters have logged in with the managing account, before it replaces one that works.
func (p *Plan) awaitManaging(ctx context.Context, op Operator) error {
	if !p.view.Connected {
		return nil
	}
	return awaitFor(ctx, op, refusedFor, func(ctx context.Context) error {
		view, err := p.connected(ctx)
		if err == nil && view.Managing < view.Voters {
			err = fmt.Errorf("only %d of %d voters have logged in as %s, so the link keeps its account. Start all "+
				"nodes, and see `kingbus check`", view.Managing, view.Voters, p.opts.Account.User)
		}
		return err
	})
}

// changeLogin starts the link again also after an error or an interrupt, because commits wait for it.
func (p *Plan) changeLogin(ctx context.Context, op Operator) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	cluster := p.opts.Cluster
	err := cluster.Stop(ctx)
	if err == nil {
		err = cluster.SetLogin(ctx, p.opts.Account)
	}
	if failed := await(ctx, op, cluster.Start); failed != nil {
		err = errors.Join(err, fmt.Errorf("run `kingbus source start`, because this command could not: %w", failed))
	}
	return err
}
