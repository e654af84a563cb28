package prepare

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// INSTALL PLUGIN sets each persisted variable of any plugin again, and InnoDB is a plugin. For that, MySQL takes
// LOCK_plugin and LOCK_global_system_variables in the opposite order of a login. A login at that moment deadlocks the
// server. So a plan installs plugins before it persists anything. It removes the variables that are persisted already,
// and persists them again afterwards.

// persisted describes the variables of plugins in mysqld-auto.cnf.
type persisted struct {
	// restore is the statement that undoes those of reset. Neither changes a running value.
	reset   []string
	restore string
	// others are the names of the variables that stay.
	others []string
}

var (
	// The variables of other plugins can be passwords, which a plan must not print.
	restorable  = regexp.MustCompile(`^(innodb|rpl_semi_sync|clone|mysqlx|myisam|temptable)_\w+$`)
	numberValue = regexp.MustCompile(`^-?\d+(\.\d+)?$`)
	// The variables of one family limit or override each other. At its start, MySQL applies them in the order in
	// which they were persisted. SQL does not show that order, so two of a family must stay.
	family = regexp.MustCompile(`^innodb_(io_capacity|max_dirty_pages_pct|monitor)`)
)

func readPersisted(ctx context.Context, c mysqlctl.Conn) (found persisted, err error) {
	// The variables with the two excluded prefixes belong to the server.
	rows, err := instance.Rows(ctx, c, "SELECT DISTINCT variable_name AS name, variable_value AS value "+
		"FROM performance_schema.persisted_variables JOIN information_schema.plugins "+
		"ON LOCATE(BINARY CONCAT(LOWER(plugin_name), '_'), BINARY variable_name) = 1 "+
		"WHERE LOWER(plugin_name) NOT IN ('binlog', 'performance_schema') ORDER BY 1")
	members := map[string]int{}
	for _, row := range rows {
		if prefix := family.FindString(row["name"]); prefix != "" {
			members[prefix]++
		}
	}
	var assignments []string
	for _, row := range rows {
		name, value := row["name"], row["value"]
		ordered := members[family.FindString(name)] > 1
		if ordered || value == "" || !restorable.MatchString(name) { // MySQL shows NULL as an empty string
			found.others = append(found.others, name)
			continue
		}
		if !numberValue.MatchString(value) {
			value = instance.Literal(value)
		}
		found.reset = append(found.reset, "RESET PERSIST IF EXISTS "+name)
		assignments = append(assignments, name+" = "+value)
	}
	found.restore = "SET PERSIST_ONLY " + strings.Join(assignments, ", ")
	return found, err
}

// addInstall is addSQL for statements that install a plugin.
func (p *Plan) addInstall(s *server, what string, statements []string) {
	if len(s.persisted.reset) == 0 {
		p.addSQL(s, what, statements...)
		return
	}
	restore := []string{s.persisted.restore}
	p.addAt(s, what+". Meanwhile, remove the persisted variables that could deadlock the server",
		slices.Concat(restore, s.persisted.reset, statements, restore),
		func(ctx context.Context, _ Operator) error { return p.install(ctx, s, statements) })
}

// install runs statements without the persisted variables, which may have changed since the plan.
func (p *Plan) install(ctx context.Context, s *server, statements []string) error {
	var now persisted
	err := p.on(ctx, s, func(c mysqlctl.Conn) (err error) {
		now, err = readPersisted(ctx, c)
		return err
	})
	if err != nil {
		return err
	}
	if len(now.reset) == 0 {
		return p.execInstall(ctx, s, statements)
	}
	if err := p.exec(ctx, s, now.restore); err != nil { // so nothing is removed that MySQL would not take back
		return fmt.Errorf("%w. Install the plugin yourself, and repeat the command. %s", err, seeInstalling)
	}
	err = p.execInstall(ctx, s, slices.Concat(now.reset, statements))
	return errors.Join(err, p.undo(ctx, s, now.restore))
}

// execInstall runs statements, and kills their session after an interrupt. MySQL would otherwise continue an INSTALL
// PLUGIN that waits for a lock, such as that of a backup, and find the restored variables.
func (p *Plan) execInstall(ctx context.Context, s *server, statements []string) error {
	var session map[string]string
	err := p.on(ctx, s, func(c mysqlctl.Conn) (err error) {
		if session, err = instance.Row(ctx, c, "SELECT CONNECTION_ID() AS id"); err != nil {
			return err
		}
		return p.execOn(ctx, c, statements)
	})
	if err != nil && ctx.Err() != nil && session != nil {
		if failed := p.undo(ctx, s, "KILL "+session["id"]); !wire.IsCode(failed, wire.ErNoSuchThread) {
			err = errors.Join(err, failed)
		}
	}
	return p.endWriting(ctx, s, statements, err)
}

const seeInstalling = `See docs/limits/failover.md, "Installing a plugin"`
