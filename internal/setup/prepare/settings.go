package prepare

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// Config has the settings of a server that were made with SQL, as lines for [mysqld].
type Config struct {
	Server string   `json:"server"`
	Lines  []string `json:"lines"`
}

// lasting are the variables that a plan sets, and that do not change with the role of a server.
var lasting = []string{
	"server_id", "enforce_gtid_consistency", "gtid_mode", "sync_binlog", "innodb_flush_log_at_trx_commit",
	"binlog_error_action", "binlog_format", "binlog_row_image", "binlog_row_metadata", "binlog_row_value_options",
	health.ConnectErrors,
	mysqlWorkers, mariaWorkers, // not tracking, with which MySQL 8.4 would not start
}

// assignment matches a statement of instance.State.Set.
var assignment = regexp.MustCompile(`^SET (?:PERSIST|GLOBAL) (\w+) = '?(\w*)'?$`)

// lookAtSettings sets s.assigned and s.chosen.
func (s *server) lookAtSettings(ctx context.Context, c mysqlctl.Conn) (err error) {
	from := "performance_schema.variables_info WHERE variable_source"
	if s.MariaDB() {
		from = "information_schema.system_variables WHERE global_value_origin"
	}
	names := "SELECT LOWER(variable_name) FROM " + from
	if s.chosen, err = instance.Column(ctx, c, names+" NOT IN ('COMPILED', 'COMPILE-TIME')"); err != nil {
		return err
	}
	s.assigned, err = instance.Column(ctx, c, names+" IN ('DYNAMIC', 'PERSISTED', 'SQL')")
	return err
}

// planConfig adds the Config of a server. It includes the settings of earlier runs, and leaves out those in Left.
func (p *Plan) planConfig(s *server) {
	values := maps.Clone(s.Variables)
	maps.DeleteFunc(values, func(name, _ string) bool { return !slices.Contains(s.assigned, name) })
	for _, step := range p.Steps {
		for _, statement := range step.SQL {
			if m := assignment.FindStringSubmatch(statement); m != nil && step.Server == s.Name {
				values[m[1]] = m[2]
			}
		}
	}
	config := Config{Server: s.Name}
	for _, name := range lasting {
		sets := func(line string) bool { return strings.HasPrefix(line, name+" = ") }
		left := func(l Left) bool { return l.Server == s.Name && slices.ContainsFunc(l.Config, sets) }
		if value, set := values[name]; set && !slices.ContainsFunc(p.Left, left) {
			config.Lines = append(config.Lines, name+" = "+value)
		}
	}
	if len(config.Lines) > 0 {
		p.Config = append(p.Config, config)
	}
}

// planMariaStart advises health.MariaStartOptions, also for the source, which may become a replica. They are among the
// lines of Left if the server needs a restart anyway, and they can be pasted without harm. Otherwise, it warns.
func (p *Plan) planMariaStart(s *server) {
	stays := s.Channel.Foreign() && (s == p.source() || !p.attaches(s)) // the leader would not start that channel
	if !s.MariaDB() || health.LeaderStarts(s.State) || stays || p.view.LeavesAlone ||
		p.followsOnly(s) || p.followsOnly(p.source()) {
		return
	}
	advice := health.StartAdvice(s.State)
	restarts := slices.ContainsFunc(p.Left, func(l Left) bool { return l.Server == s.Name && l.Restart })
	if !restarts || len(s.Others) > 0 || s.Variables["init_slave"] != "" {
		p.owe("%s: %s", s.Name, advice.Line())
		return
	}
	advice.Server, advice.Next = s.Name, ""
	p.Left = append(p.Left, Left{advice, true})
}
