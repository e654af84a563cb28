package check

import (
	"context"
	"errors"
	"slices"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/settings/account"
)

// Grants is what the MySQL servers show about the accounts with table grants, or with a login for reads.
type Grants struct {
	Accounts []Grantee
	// Source, its foreign keys and its tables are read only if an account has table grants.
	Source    readproxy.Traits
	Keys      []instance.ForeignKey
	KeysErr   error
	Tables    Tables
	TablesErr error
}

// Grantee is an account with the check of its login for reads.
type Grantee struct {
	account.Account
	Login    readproxy.LoginCheck
	LoginErr error
}

// grants adds the findings about table grants and logins for reads.
func (f *findings) grants(s Servers) {
	f.marks(s)
	var partial []string
	for _, a := range s.Grants.Accounts {
		f.readsLogin(a)
		if a.Partial() {
			partial = append(partial, a.Name())
			f.hiddenParents(a.Account, s.Grants)
			f.unmatchedGrants(a.Account, s.Grants.Tables)
		}
	}
	f.listedTables(s.Source.Name, s.Grants)
	if err := s.Grants.KeysErr; err != nil {
		f.warn(health.Finding{
			ID: "hidden_parents", Goals: goals(health.CDC), Unknown: true,
			Text: "it is unknown whether granted tables have foreign keys to hidden ones: " +
				verdict.Plain(err.Error()),
			Next: "check again. An account of kingbus needs REFERENCES ON *.* at the source",
		})
	}
	for _, server := range append([]Server{s.Source}, s.Replicas...) {
		if format := server.State.Variables["binlog_format"]; partial != nil && format != "" && format != "ROW" {
			f.block(health.Finding{
				ID: "grants_need_row", Server: server.Name, Goals: goals(health.CDC),
				Text: "its binlog_format is " + format + ", and a change in statement format stops each client with " +
					"table grants: " + input.Some(partial, mostNames),
				Next: "set binlog_format to ROW, and let the applications connect again",
			})
		}
	}
}

// marks lists the partial replicas that have no such finding of their own.
func (f *findings) marks(s Servers) {
	for _, mark := range s.Partial {
		said := func(r Server) bool { return r.Name == mark.Server && r.Findings.Contains(mark.ID) }
		if !slices.ContainsFunc(s.Replicas, said) {
			mark.Effects, mark.Goals = health.Remark, goals(health.Failover)
			mark.Next = "if it no longer exists, or has got all data since, run `" + mark.AcceptCommand() + "`"
			f.warn(mark)
		}
	}
}

func (f *findings) readsLogin(a Grantee) {
	cdc, name := goals(health.CDC), input.Shell(a.User+"@"+a.Host)
	login := "the MySQL user " + a.ReadsLogin.User + " of the account " + a.Name()
	create := "run the output of `kingbus user reads-sql " + name + "` at the source"
	switch {
	case a.Privileges&account.Reads == 0:
		return
	case a.ReadsLogin.User == "":
		f.block(health.Finding{
			ID: "no_reads_login", Goals: cdc, Command: "kingbus user alter " + name + " --reads-user USER",
			Text: "the account " + a.Name() + " has table grants, so it needs its own MySQL user to read tables",
			Next: "USER is a new name. Then " + create,
		})
	case a.LoginErr != nil:
		f.block(health.Finding{
			ID: "reads_login_fails", Goals: cdc, Unknown: errors.Is(a.LoginErr, context.DeadlineExceeded),
			Text: login + " fails: " + verdict.Plain(a.LoginErr.Error()), Next: "if that user is missing, " + create,
		})
		return
	}
	if len(a.Login.Excess) > 0 {
		f.warn(health.Finding{
			ID: "reads_login_wide", Goals: cdc, Next: "revoke these privileges, and " + create,
			Text: login + " can read more than the table grants. At " + a.Login.Address + ", it has " +
				input.Some(a.Login.Excess, mostNames),
		})
	}
	if len(a.Login.Unreadable) > 0 {
		f.warn(health.Finding{
			ID: "reads_login_narrow", Goals: cdc, Next: create,
			Text: login + " has no SELECT on " + input.Some(a.Login.Unreadable, mostNames) +
				", so a snapshot may lack tables",
		})
	}
}

// hiddenParents adds the foreign keys from granted tables to others.
func (f *findings) hiddenParents(a account.Account, g Grants) {
	var keys []string
	harm := "a replica with this account can stop with error 1452"
	for _, k := range g.Keys {
		child := account.TableGrant{Database: k.Schema, Table: k.Table}
		parent := account.TableGrant{Database: k.ParentSchema, Table: k.Parent}
		if !g.Source.Covers(a.Tables, child) || g.Source.Covers(a.Tables, parent) {
			continue
		}
		key := child.String() + " to " + parent.String()
		if k.Unlogged {
			keys = slices.Insert(keys, 0, key+" (cascades)")
			harm = "its clients miss cascaded changes, and a replica can stop with error 1452"
		} else {
			keys = append(keys, key)
		}
	}
	if keys != nil {
		f.warn(health.Finding{
			ID: "hidden_parents", Goals: goals(health.CDC), Next: "grant the parent tables, too",
			Text: "the account " + a.Name() + " has tables with foreign keys to hidden ones, so " + harm + ": " +
				input.Some(keys, mostNames),
		})
	}
}

// mostNames limits the names in a finding about grants or tables.
const mostNames = 5
