package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
)

// This file has the tests that look at one server alone.

func privileges(c *Case) Findings {
	missing := strings.Join(c.Grants.Missing(c.ManagingGrants()), ", ")
	f := Finding{Text: "its account lacks " + missing, SQL: c.grant(missing + " ON *.*")}
	following := c.Grants.Missing(c.FollowingGrants())
	if !slices.ContainsFunc(following, func(p string) bool { return p != "SLAVE MONITOR" }) {
		f.spares = incomplete // kingbus can read the binlog
	}
	if service := c.Service(); service != "" {
		f.SQL, f.Next = nil, service+" grants only the privileges to follow a server: "+
			"see docs/source.md#follow-rds-aurora-cloud-sql-or-azure"
		if len(following) > 0 {
			f.SQL = c.grant(strings.Join(following, ", ") + " ON *.*")
		}
	}
	return when(c.Managing && missing != "", f)
}

func certificateExpires(c *Case) Findings {
	return when(!c.Expiring.IsZero(), Finding{
		Text: "its TLS certificate, or that of its CA, expires at " + c.Expiring.UTC().Format(time.RFC3339) +
			". After that, applications cannot verify it, and kingbus needs source-tls=pinned and a pinned key",
		Next:  instance.RenewCertificate,
		Goals: Goals(), Detail: "renewed in time",
	})
}

func passwordExpires(c *Case) Findings {
	return when(c.PasswordDays > 0, Finding{
		Text: fmt.Sprintf("the password of %s expires %d days after each change, and kingbus then cannot log in",
			c.Account, c.PasswordDays),
		SQL:   c.ofAccount("ALTER USER " + c.Account + " PASSWORD EXPIRE NEVER"),
		Goals: Goals(), Detail: fmt.Sprint(c.Account, c.PasswordDays),
	})
}

func oldVersion(c *Case) Findings {
	const otherTool = "change the roles with another tool, and set failover=follow"
	f := Finding{
		Text: "its version is " + c.Variables["version"] + ", and a failover needs MySQL 8.0.27 or MariaDB 10.6",
		Next: "upgrade it",
	}
	if c.Controllable() {
		f.spares = ^Unready
		if c.Source != nil && !c.MariaDB() { // 8.0.26 lacks a function of the promotion
			f.spares = BlocksControl
		}
	} else if c.Followable() {
		f.Next = "upgrade it, or " + otherTool
	}
	if from := c.Source; c.Manageable() && from != nil && from.Release().MySQLAtLeast(5, 7, 0) &&
		!from.Release().AtLeast(8, 0, 0) {
		return Findings{{
			Text: "its source has version " + from.Version + ", which kingbus cannot fence",
			Next: otherTool, spares: BlocksControl,
		}}
	}
	return when(!c.Manageable(), f)
}

func noRestore(c *Case) Findings {
	return when(!c.Controllable() && !c.Release().MySQLAtLeast(8, 0, 0), Finding{
		Text: "its version is " + c.Variables["version"] + ", and `kingbus restore` needs MySQL 8.0.27 or MariaDB 10.6",
		Next: "upgrade it, or replay the files of `kingbus export` with mysqlbinlog", Detail: "mysqlbinlog",
	})
}

func noBinlog(c *Case) Findings {
	if c.Backup != nil && !c.MariaDB() { // a copy of a MySQL has its GTIDs in a table
		return nil
	}
	return when(c.Off("log_bin"), Finding{Text: "it writes no binlog", Config: []string{"log_bin = binlog"}})
}

const removeFilter = "remove binlog_do_db and binlog_ignore_db from its configuration, and restart it"

func binlogFilter(c *Case) Findings {
	return when(c.Filter != "", Finding{
		Text: "its binlog leaves out some databases (" + string(c.Filter) + "), whose commits no other server gets",
		Next: removeFilter + ". Then copy these databases to the replicas", Detail: string(c.Filter),
		Goals: incomplete.goals(),
	})
}

func noReplicaUpdates(c *Case) Findings {
	name := c.Spelled("log_replica_updates")
	return when(c.Off(name), Finding{
		Text: name + " is OFF, so its binlog lacks replicated transactions", Config: []string{name + " = ON"},
	})
}

func blind(c *Case) Findings {
	return when(c.Blind(), Finding{
		Text:   "performance_schema is OFF, so kingbus cannot change its role",
		Config: []string{"performance_schema = ON"},
	})
}

// mariaStart are the variables that a MariaDB must have right after its start, because it may have been the
// source before. It then accepts no writes, and confirms none. kingbus cannot persist them there.
var mariaStart = []struct {
	name, want string
	good       func(value string) bool
}{
	{"read_only", "ON", instance.IsOn},
	{"log_slave_updates", "ON", instance.IsOn},
	{"rpl_semi_sync_master_enabled", "ON", instance.IsOn},
	{"rpl_semi_sync_master_timeout", endless, func(value string) bool { return timeoutOf(value) == Forever }},
	{"rpl_semi_sync_master_wait_point", afterSync, func(value string) bool { return value == afterSync }},
	{"rpl_semi_sync_master_wait_no_slave", "ON", instance.IsOn},
}

// MariaConfiguration returns the lines that the configuration of a managed MariaDB needs.
func MariaConfiguration() (lines []string) {
	for _, v := range mariaStart {
		lines = append(lines, v.name+" = "+v.want)
	}
	return lines
}

// MariaStartLacks returns what the configuration of a MariaDB lacks, or "". After kingbus has changed the
// server, it returns only what is certainly missing.
func MariaStartLacks(s instance.State) string {
	var bad, unknown, lacks []string
	for _, v := range mariaStart {
		switch {
		case s.Start.Changed[v.name]:
			unknown = append(unknown, v.name)
		case !v.good(s.Start.Values[v.name]):
			bad = append(bad, v.name+" = "+v.want)
		}
	}
	if len(bad) > 0 {
		lacks = append(lacks, "its configuration lacks "+strings.Join(bad, ", "))
	}
	if len(unknown) > 0 && s.Start.Fresh {
		lacks = append(lacks, "kingbus cannot see whether its configuration has "+strings.Join(unknown, ", ")+
			", because that was set since the start of the server: restart it once")
	}
	return strings.Join(lacks, "; ")
}

func startsWritable(c *Case) Findings {
	const text = "it could accept writes after a restart: "
	if !c.MariaDB() {
		return when(!c.Start.ReadOnly, Finding{
			Text: text + "persisted_globals_load is OFF", Config: []string{"persisted_globals_load = ON"},
			Next: "or set super_read_only = ON there",
		})
	}
	lacks := MariaStartLacks(c.State)
	return when(lacks != "", Finding{
		Text: text + lacks, Config: append(MariaConfiguration(), "sync_binlog = 1"), spares: followOnly,
		Next: "with these lines, the source accepts writes only after kingbus manages and follows it",
	})
}

func noGTIDs(c *Case) Findings {
	if c.MariaDB() || c.On("gtid_mode") {
		return nil
	}
	f := Finding{
		Text: "its gtid_mode is " + c.Variables["gtid_mode"] + ", not ON",
		Next: "`kingbus server prepare` does this safely. By hand, run each statement on all servers before the " +
			"next one. After WARN, watch the error log. Before the last one, let all replicas and kingbus catch up",
	}
	for _, stage := range instance.GTIDStages {
		if c.Needs(stage) {
			f.SQL = append(f.SQL, c.Set(stage.Variable, stage.Value))
		}
	}
	if !c.Persists() {
		f.Config = []string{"enforce_gtid_consistency = ON", "gtid_mode = ON"}
	}
	return Findings{f}
}

func noCertificate(c *Case) Findings {
	const cert, key = "/etc/mysql/server-cert.pem", "/etc/mysql/server-key.pem"
	f := Finding{
		Config: []string{"ssl_cert = " + cert, "ssl_key = " + key},
		Text:   "it makes a new TLS key at each start, and with source-tls: pinned, kingbus then refuses it",
		Next: "before the restart, create the files there: `mkdir -p /etc/mysql && " +
			"openssl req -x509 -newkey rsa:3072 -nodes -days 3650 " +
			"-subj /CN=$(hostname) -keyout " + key + " -out " + cert + " && chown mysql " + key + " " + cert + "`",
	}
	if c.Variables["have_ssl"] != "YES" {
		f.Text = "it has no TLS, which source-tls: pinned needs"
	}
	if c.Source == nil {
		f.Next += ". Just after the restart, run `kingbus source change --accept-key ''` and `kingbus source start`"
	}
	return when(c.Pinned && c.LacksCertificate(), f)
}

func diskFull(c *Case) Findings {
	return when(c.DiskFull, Finding{
		Text: "its disk is full: it cannot create a temporary table", Next: "free space there",
	})
}

func brokenBinlog(c *Case) Findings {
	return when(c.BinlogError != nil, Finding{Text: fmt.Sprint(c.BinlogError)})
}

// ShortExpiry returns a warning if a source keeps its binlog for less than a day, or "". A day is the time
// that operators have to repair a cluster that cannot reach the source.
func ShortExpiry(kept time.Duration) string {
	if kept == 0 || kept.Round(time.Minute) >= 24*time.Hour { // by whole seconds of the source's clock
		return ""
	}
	span := kept.Round(time.Second).String()
	if kept >= time.Minute {
		span = strings.TrimSuffix(kept.Round(time.Minute).String(), "0s")
	}
	return "the source keeps its binlog for only " + span + ": if kingbus cannot reach it for longer, " +
		"transactions can be missing, and all replicas that lack them need a new copy"
}

// asSource returns a finding about a setting that matters only at the source.
func (c *Case) asSource(name, value, text string, goals ...Goal) Finding {
	if c.Source != nil {
		text = "after its promotion, " + text
	}
	f := c.setting(name, value, text)
	f.Goals, f.Detail = goals, name+" = "+c.Variables[name]
	return f
}

func shortExpiry(c *Case) Findings {
	kept, variable, day := c.BinlogExpiry()
	text := ShortExpiry(kept)
	return when(text != "", c.asSource(variable, day, text, Recovery, CDC))
}

func unsynced(name string) func(*Case) Findings {
	return func(c *Case) Findings {
		text := fmt.Sprintf("a crash of the source's machine can lose commits there (%s = %s)", name, c.Variables[name])
		f := c.asSource(name, "1", text, NoLoss)
		if c.SkipsSyncs { // a fix would slow the failover down, and an acceptance would hold for all servers
			f = Finding{
				Text: fmt.Sprintf("it skips syncs for a failover (%s = %s)", name, c.Variables[name]), Goals: f.Goals,
				Next: "kingbus reverses that by itself. If it outlasts the failover, run SET GLOBAL " + name + " = 1",
			}
		}
		return when(c.Has(name) && c.Variables[name] != "1" && (name != binlogSync || !c.skipsBinlogSync()), f)
	}
}

func ignoresBinlogErrors(c *Case) Findings {
	const name = "binlog_error_action"
	return when(c.Variables[name] == "IGNORE_ERROR", c.asSource(name, "ABORT_SERVER",
		"the source commits without a binlog after an error of its disk ("+name+" = IGNORE_ERROR)", NoLoss))
}
