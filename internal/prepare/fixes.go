package prepare

import (
	"slices"
	"strconv"

	"kingbus/internal/health"
	"kingbus/internal/mysqlctl"
)

// This file builds statements that work at a server as it is.

// set returns the statement that gives a global variable the value of an expression, for good if
// the server can do that.
func (f *Facts) set(name, expression string) string {
	if f.persists() {
		return "SET PERSIST " + name + " = " + expression
	}
	return "SET GLOBAL " + name + " = " + expression
}

// setting returns a lack that another value of a dynamic variable removes.
func (f *Facts) setting(name, value, text string, goals ...health.Goal) Lack {
	expression := value
	if _, err := strconv.ParseUint(value, 10, 64); err != nil && value != "ON" && value != "OFF" {
		expression = mysqlctl.Literal(value)
	}
	l := Lack{ID: name, Goals: goals, Text: text, SQL: []string{f.set(name, expression)}}
	if !f.persists() {
		l.Config = []string{name + " = " + value}
	}
	return l
}

// The statements around those that super_read_only refuses. read_only stays on in between.
const (
	allowWrites  = "SET GLOBAL super_read_only = OFF"
	refuseWrites = "SET GLOBAL super_read_only = ON"
)

// writing returns statements that write to system tables, in a form that works on a read-only
// server.
func (f *Facts) writing(statements ...string) []string {
	if !f.on("super_read_only") {
		return statements
	}
	return slices.Concat([]string{allowWrites}, statements, []string{refuseWrites})
}

// unlogged is writing for statements that must not become errant transactions of a replica.
func (f *Facts) unlogged(statements ...string) []string {
	return f.writing(slices.Concat([]string{"SET sql_log_bin = 0"}, statements, []string{"SET sql_log_bin = 1"})...)
}

// grant returns the statements that give global privileges to the account that has asked.
func (f *Facts) grant(role Role, privileges string) []string {
	statement := "GRANT " + privileges + " ON *.* TO " + f.Account
	if role.Source != nil {
		return f.unlogged(statement)
	}
	return f.writing(statement)
}

// unknown returns the lack for something that the account may not see.
func (f *Facts) unknown(role Role, id string, goals []health.Goal, what string) Lack {
	privileges := "REPLICATION CLIENT"
	if f.Version.MariaDB && f.manageable() {
		privileges = "BINLOG MONITOR, SLAVE MONITOR"
	}
	return Lack{
		ID: id, Goals: goals, Unknown: true, SQL: f.grant(role, privileges),
		Text: "it is unknown " + what + ", because the account " + f.Account + " may not see that",
	}
}

// gtidStage is a step of MySQL's procedure that turns GTIDs on while clients write.
type gtidStage struct{ variable, value string }

// The stages, in their order.
var (
	gtidWarn          = gtidStage{"enforce_gtid_consistency", "WARN"}
	gtidEnforce       = gtidStage{"enforce_gtid_consistency", "ON"}
	gtidOffPermissive = gtidStage{"gtid_mode", "OFF_PERMISSIVE"}
	gtidOnPermissive  = gtidStage{"gtid_mode", "ON_PERMISSIVE"}
	gtidOn            = gtidStage{"gtid_mode", "ON"}
	gtidStages        = []gtidStage{gtidWarn, gtidEnforce, gtidOffPermissive, gtidOnPermissive, gtidOn}
)

// needs reports whether the server has not reached a stage yet.
func (f *Facts) needs(stage gtidStage) bool {
	has := gtidStage{stage.variable, f.variables[stage.variable]}
	return slices.Index(gtidStages, has) < slices.Index(gtidStages, stage)
}

func (f *Facts) gtidLack() Lack {
	l := Lack{
		ID: "gtid_mode", Goals: []health.Goal{health.Failover}, Text: "its gtid_mode is " + f.variables["gtid_mode"] + ", not ON",
		Next: "`kingbus server prepare` does this safely. By hand, run each statement on all servers before the " +
			"next one. After WARN, watch the error log. Before the last one, let all replicas and kingbus catch up",
	}
	for _, stage := range gtidStages {
		if f.needs(stage) {
			l.SQL = append(l.SQL, f.set(stage.variable, stage.value))
		}
	}
	if !f.persists() {
		l.Config = []string{"enforce_gtid_consistency = ON", "gtid_mode = ON"}
	}
	return l
}
