package prepare

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/source"
	"kingbus/internal/stream"
)

// Lack is something that a server lacks, and how to remove it.
type Lack struct {
	// ID names the kind of lack for programs. For a variable, it is the name in MySQL 8.4.
	ID    string        `json:"id"`
	Goals []health.Goal `json:"goals"`
	// Text is one sentence about the server.
	Text string `json:"text"`
	// Unknown means that the account may not see whether the server lacks this. The fix lets it
	// see.
	Unknown bool `json:"unknown,omitempty"`
	// SQL are statements for one session of an administrator, in their order.
	SQL []string `json:"sql,omitempty"`
	// Config are lines for [mysqld]. Without SQL, they need a restart. With SQL, they keep its
	// effect after a restart.
	Config []string `json:"config,omitempty"`
	// Next is a command, or a step in words.
	Next string `json:"next,omitempty"`
}

// Role is what a server is for.
type Role struct {
	// Source is the source that the server should be able to replace. If it is nil, the server is
	// the source.
	Source *Facts
	// Managing means that Facts.Account is the account of kingbus, so its privileges count.
	Managing bool
	// Pinned means that the nodes remember the public key of the source.
	Pinned bool
}

// Lacks returns all that the server lacks in a role. The fixes work in this order.
func (f *Facts) Lacks(role Role) []Lack {
	lacks := f.basicLacks(role)
	if role.Source == nil {
		lacks = slices.Concat(lacks, f.binlogLacks(), f.durabilityLacks(), f.semiSyncLacks())
	} else {
		lacks = slices.Concat(lacks, f.differences(role.Source), f.replicaSemiSyncLacks(), f.channelLacks())
	}
	if f.Service != "" {
		for i := range lacks {
			lacks[i] = f.atService(lacks[i])
		}
	}
	if role.Managing {
		lacks = append(f.grantLacks(role), lacks...)
	}
	return lacks
}

// atService replaces a fix that a managed service does not allow.
func (f *Facts) atService(l Lack) Lack {
	if !l.Unknown && len(l.SQL)+len(l.Config) > 0 {
		l.SQL, l.Config = nil, nil
		l.Next = "change this in the parameters of " + f.Service + ", if it offers that: see docs/managed-mysql.md"
	}
	return l
}

// blocked returns the goals that a server blocks if kingbus cannot read its whole binlog.
func (r Role) blocked() []health.Goal {
	if r.Source != nil {
		return []health.Goal{health.Failover}
	}
	return health.Goals()
}

func (f *Facts) grantLacks(role Role) []Lack {
	if len(f.missing) == 0 {
		return nil
	}
	l := Lack{
		ID: "privileges", Goals: []health.Goal{health.Failover}, SQL: f.grant(role, strings.Join(f.missing, ", ")),
		Text: "the account " + f.Account + " lacks " + strings.Join(f.missing, ", "),
	}
	following := slices.DeleteFunc(
		list(f.followingGrants()),
		func(p string) bool { return !slices.Contains(f.missing, p) },
	)
	if slices.Contains(following, "REPLICATION SLAVE") || slices.Contains(following, "REPLICATION CLIENT") ||
		slices.Contains(following, "BINLOG MONITOR") {
		l.Goals = role.blocked()
	}
	if f.Service != "" {
		l.SQL, l.Next = nil, f.Service+" grants only the privileges to follow a server: see docs/managed-mysql.md"
		if len(following) > 0 {
			l.SQL = f.grant(Role{}, strings.Join(following, ", "))
		}
	}
	return []Lack{l}
}

// basicLacks returns what a server needs in each role.
func (f *Facts) basicLacks(role Role) (lacks []Lack) {
	failover := []health.Goal{health.Failover}
	if !f.manageable() {
		lacks = append(lacks, Lack{
			ID: "version", Goals: failover, Next: "upgrade it",
			Text: "its version is " + f.variables["version"] + ", and a failover needs MySQL 8.0.27 or MariaDB 10.6",
		})
	}
	if !f.on("log_bin") {
		lacks = append(lacks, Lack{
			ID: "log_bin", Goals: role.blocked(), Text: "it writes no binlog", Config: []string{"log_bin = binlog"},
		})
	}
	lacks = append(lacks, f.filterLacks(role)...)
	if name := f.firstOf("log_replica_updates", "log_slave_updates"); !f.on(name) {
		lacks = append(lacks, Lack{
			ID: "log_replica_updates", Goals: failover, Config: []string{name + " = ON"},
			Text: "it does not write replicated transactions to its binlog",
		})
	}
	if !f.Version.MariaDB && !f.on("performance_schema") {
		lacks = append(lacks, Lack{
			ID: "performance_schema", Goals: failover, Config: []string{"performance_schema = ON"},
			Text: "performance_schema is OFF, so kingbus cannot change its role",
		})
	}
	if f.startsWritable != "" {
		l := Lack{
			ID: "starts_writable", Goals: failover, Config: []string{"persisted_globals_load = ON"},
			Text: "it could accept writes after a restart: " + f.startsWritable,
		}
		if f.Version.MariaDB {
			l.Config = append(mysqlctl.MariaConfiguration(), "sync_binlog = 1") // it may become the source
			l.Next = "with these lines, the source accepts writes only after kingbus manages and follows it"
		}
		lacks = append(lacks, l)
	}
	if !f.Version.MariaDB && !f.on("gtid_mode") {
		lacks = append(lacks, f.gtidLack())
	}
	if role.Pinned && f.lacksCertificate() {
		lacks = append(lacks, f.certificateLack(role))
	}
	return lacks
}

func (f *Facts) certificateLack(role Role) Lack {
	const cert, key = "/etc/mysql/server-cert.pem", "/etc/mysql/server-key.pem"
	l := Lack{
		ID: "ssl_cert", Goals: role.blocked(), Config: []string{"ssl_cert = " + cert, "ssl_key = " + key},
		Text: "it makes a new TLS key at each start, and with source-tls: pinned, kingbus then refuses it",
		Next: "before the restart, create the files there: `openssl req -x509 -newkey rsa:3072 -nodes -days 3650 " +
			"-subj /CN=$(hostname) -keyout " + key + " -out " + cert + " && chown mysql " + key + " " + cert + "`",
	}
	if f.variables["have_ssl"] != "YES" {
		l.Text = "it has no TLS, which source-tls: pinned needs"
	}
	if role.Source == nil {
		l.Next += ". Just after the restart, run `kingbus source change --accept-key ''` and `kingbus source start`"
	}
	return l
}

func (f *Facts) filterLacks(role Role) []Lack {
	if f.hidesBinlog {
		return []Lack{f.unknown(role, "binlog_filter", role.blocked(), "whether its binlog has all databases")}
	}
	if f.binlog["Binlog_Do_DB"]+f.binlog["Binlog_Ignore_DB"] == "" {
		return nil
	}
	return []Lack{{
		ID: "binlog_filter", Goals: role.blocked(), Text: "its binlog leaves out some databases",
		Next: "remove binlog_do_db and binlog_ignore_db from its configuration, and restart it",
	}}
}

// binlogLacks returns what the binlog of a source lacks.
func (f *Facts) binlogLacks() []Lack {
	lacks := f.rowLacks()
	var st stream.Status
	st.Source.Variables = f.variables
	if kept := source.KeptBy(st, ""); kept != nil && kept.Warning != "" {
		l := f.setting("expire_logs_days", "1", kept.Warning, health.Recovery, health.CDC)
		if _, there := f.variables["binlog_expire_logs_seconds"]; there {
			l = f.setting("binlog_expire_logs_seconds", "86400", kept.Warning, health.Recovery, health.CDC)
		}
		l.ID = "binlog_expire_logs_seconds"
		lacks = append(lacks, l)
	}
	return lacks
}

// rowLacks returns what the binlog lacks for CDC tools.
func (f *Facts) rowLacks() (lacks []Lack) {
	for _, v := range [][2]string{{"binlog_format", "ROW"}, {"binlog_row_image", "FULL"}} {
		if has := f.variables[v[0]]; has != v[1] {
			l := f.setting(v[0], v[1], fmt.Sprintf("its %s is %s, and CDC tools need %s", v[0], has, v[1]), health.CDC)
			l.Next = "open sessions keep the old value, so let the applications connect again"
			lacks = append(lacks, l)
		}
	}
	return lacks
}

// durabilityLacks returns the settings with which a source can lose commits of its own.
func (f *Facts) durabilityLacks() (lacks []Lack) {
	for _, name := range []string{"sync_binlog", "innodb_flush_log_at_trx_commit"} {
		if has := f.variables[name]; has != "1" {
			text := fmt.Sprintf("a crash of its machine can lose commits there, because %s is %s", name, has)
			lacks = append(lacks, f.setting(name, "1", text, health.NoLoss))
		}
	}
	if f.variables["binlog_error_action"] == "IGNORE_ERROR" {
		lacks = append(lacks, f.setting("binlog_error_action", "ABORT_SERVER",
			"after an error of its disk, it commits without a binlog", health.NoLoss))
	}
	return lacks
}

// differences returns in what a replica does not fit its source.
func (f *Facts) differences(src *Facts) (lacks []Lack) {
	has, want := f.variables["version"], src.variables["version"]
	if f.Version.MariaDB != src.Version.MariaDB || version.Older(has, want) {
		return []Lack{{
			ID: "other_version", Goals: []health.Goal{health.Failover}, Next: "install the version of the source",
			Text: fmt.Sprintf("its version is %s, which cannot replace %s", has, want),
		}}
	}
	if f.variables["server_id"] == src.variables["server_id"] {
		lacks = append(lacks, f.serverIDLack("the source"))
	}
	for _, name := range mysqlctl.RowVariables {
		has, there := f.variables[name]
		if want := src.variables[name]; there && has != want {
			text := fmt.Sprintf("its %s is '%s', and that of the source is '%s'", name, has, want)
			lacks = append(lacks, f.setting(name, want, text, health.Failover))
		}
	}
	for _, l := range f.rowLacks() {
		if f.variables[l.ID] == src.variables[l.ID] { // it has to change together with the source
			lacks = append(lacks, l)
		}
	}
	return lacks
}

// serverIDLack returns the lack of a server that has the server_id of another one. The new id
// depends only on the server, so each report names the same one.
func (f *Facts) serverIDLack(other string) Lack {
	const least = 1000 // people choose smaller ones
	id := least + crc32.ChecksumIEEE([]byte(f.identity()))%(1<<31)
	text := "it has the same server_id as " + other + ", " + f.variables["server_id"]
	return f.setting("server_id", strconv.FormatUint(uint64(id), 10), text, health.Failover)
}

// identity returns a text that differs for each server.
func (f *Facts) identity() string {
	v := f.variables
	return strings.Join([]string{v["server_uuid"], v["server_uid"], v["hostname"], v["port"], v["datadir"]}, " ")
}

// channelLacks returns what is wrong with the replication of a replica.
func (f *Facts) channelLacks() (lacks []Lack) {
	failover := []health.Goal{health.Failover}
	switch {
	case !f.manageable():
		return nil
	case f.hidesChannels:
		return []Lack{f.unknown(Role{Source: f}, "replication", failover, "whether it replicates")}
	}
	for _, name := range f.channels {
		channel := " FOR CHANNEL " + mysqlctl.Literal(name)
		sql := []string{"STOP REPLICA" + channel, "RESET REPLICA ALL" + channel}
		if f.Version.MariaDB {
			sql = []string{"STOP SLAVE " + mysqlctl.Literal(name), "RESET SLAVE " + mysqlctl.Literal(name) + " ALL"}
		}
		lacks = append(lacks, Lack{
			ID: "other_channel", Goals: failover, SQL: sql, Next: "or choose another replica",
			Text: "it has another replication channel, " + mysqlctl.Literal(name) + ", and a source must have none",
		})
	}
	if filters := mysqlctl.FiltersOf(f.channel); len(filters) > 0 {
		lacks = append(lacks, Lack{
			ID: "replication_filter", Goals: failover, Next: "remove the filter, and copy the data to it again",
			Text: "it has a replication filter: " + strings.Join(slices.Sorted(slices.Values(filters)), ", "),
		})
	}
	if delay := f.channel["SQL_Delay"]; delay != "" && delay != "0" {
		sql := []string{
			"STOP REPLICA SQL_THREAD FOR CHANNEL ''", "CHANGE REPLICATION SOURCE TO SOURCE_DELAY = 0 FOR CHANNEL ''",
			"START REPLICA SQL_THREAD FOR CHANNEL ''",
		}
		if f.Version.MariaDB {
			sql = []string{"STOP SLAVE", "CHANGE MASTER TO MASTER_DELAY = 0", "START SLAVE"}
		}
		lacks = append(lacks, Lack{
			ID: "replication_delay", Goals: failover, SQL: sql, Next: "or choose another replica",
			Text: "it replicates with a delay of " + delay + " s",
		})
	}
	if !f.replicates() {
		lacks = append(lacks, f.stoppedLack())
	}
	return lacks
}

func (f *Facts) stoppedLack() Lack {
	l := Lack{ID: "replication", Goals: []health.Goal{health.Failover}, Text: "it does not replicate"}
	if f.channel == nil {
		l.Next = "`kingbus server prepare` copies the data to an empty MySQL. If it has a copy of the data, " +
			"`kingbus server rejoin` makes it a replica"
		return l
	}
	l.Text, l.SQL = "its replication is stopped", []string{"START REPLICA"}
	if cause := f.channel["Last_SQL_Error"] + f.channel["Last_IO_Error"]; cause != "" {
		l.Text, l.Next = "its replication has stopped with an error: "+cause, "remove the cause first"
	}
	return l
}

// firstOf returns the first of some names that is a variable of the server, or else the last one.
func (f *Facts) firstOf(names ...string) string {
	for _, name := range names {
		if _, there := f.variables[name]; there {
			return name
		}
	}
	return names[len(names)-1]
}

// with returns a copy of the facts that has more variables.
func (f *Facts) with(variables map[string]string) *Facts {
	other := *f
	other.variables = maps.Clone(f.variables)
	maps.Copy(other.variables, variables)
	return &other
}

// list splits a list of privileges.
func list(privileges string) []string { return strings.Split(privileges, ", ") }
