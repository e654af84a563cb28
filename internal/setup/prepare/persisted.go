package prepare

import (
	"context"
	"crypto/rand"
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

// persistedPlugins describes the variables of plugins in mysqld-auto.cnf.
type persistedPlugins struct {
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

func readPersisted(ctx context.Context, c mysqlctl.Conn) (found persistedPlugins, err error) {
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
	shown := statements
	if len(s.persisted.reset) > 0 {
		restore := []string{s.persisted.restore}
		what += ". Meanwhile, remove the persisted variables that could deadlock the server"
		shown = slices.Concat(restore, s.persisted.reset, statements, restore)
	}
	p.addAt(s, what, shown, func(ctx context.Context, op Operator) error { return p.install(ctx, op, s, statements) })
}

// install runs statements without the persisted variables, which may have changed since the plan.
func (p *Plan) install(ctx context.Context, op Operator, s *server, statements []string) error {
	if !s.Persists() {
		return p.execInstall(ctx, s, statements)
	}
	var now persistedPlugins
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
	op.Note("if this command is killed during this step, run this on " + s.Name + ": " + now.restore)
	err = p.execInstall(ctx, s, slices.Concat(now.reset, statements))
	return errors.Join(err, p.undo(ctx, s, now.restore))
}

// execInstall runs statements, and kills their session if the server has not responded. MySQL would otherwise continue
// an INSTALL PLUGIN that waits for a lock, such as that of a backup, and find the restored variables.
func (p *Plan) execInstall(ctx context.Context, s *server, statements []string) error {
	// A lock marks the session, because its id can belong to an application after a restart of the server.
	mark, began := instance.Literal("kingbus-install-"+rand.Text()), false
	err := p.on(ctx, s, func(c mysqlctl.Conn) error {
		if _, err := c.Exec(ctx, "DO GET_LOCK("+mark+", 0)"); err != nil {
			return err
		}
		began = true
		return p.execOn(ctx, c, statements)
	})
	if err != nil && began && !errors.As(err, new(*wire.Error)) {
		err = errors.Join(err, p.killMarked(ctx, s, mark))
	}
	return p.endWriting(ctx, s, statements, err)
}

// killMarked kills the session that has a named lock, also if the command was interrupted.
func (p *Plan) killMarked(ctx context.Context, s *server, mark string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	err := p.on(ctx, s, func(c mysqlctl.Conn) error {
		session, err := instance.Row(ctx, c, "SELECT IS_USED_LOCK("+mark+") AS id")
		if err == nil && session["id"] != "" {
			_, err = c.Exec(ctx, "KILL "+session["id"])
		}
		return err
	})
	if err != nil && !wire.IsCode(err, wire.ErNoSuchThread) {
		return fmt.Errorf("if SHOW PROCESSLIST on %s still shows INSTALL PLUGIN, kill that session, because this "+
			"command could not: %w", s.Name, err)
	}
	return nil
}

const seeInstalling = `See docs/change-option.md#installing-a-plugin`
