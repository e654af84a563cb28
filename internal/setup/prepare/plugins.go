package prepare

import (
	"context"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// lookAtPlugins sets s.unloaded and s.persisted.
func (s *server) lookAtPlugins(ctx context.Context, c mysqlctl.Conn) (err error) {
	if s.MariaDB() {
		return nil
	}
	s.unloaded, err = instance.Column(ctx, c, "SELECT name FROM mysql.plugin WHERE BINARY name NOT IN "+
		"(SELECT BINARY plugin_name FROM information_schema.plugins)")
	if err != nil || !s.Persists() {
		return err
	}
	s.persisted, err = readPersisted(ctx, c)
	return err
}

// lookAtUnlisted is for a server without the account of kingbus. If it is a managed one, a dump has probably replaced
// the schema mysql. At other servers, an unlisted plugin comes from the option plugin-load, which SQL does not show.
func (s *server) lookAtUnlisted(ctx context.Context, c mysqlctl.Conn) (err error) {
	if s.managed && !s.empty && !s.MariaDB() {
		s.unlisted, err = instance.Rows(ctx, c, "SELECT plugin_name AS name, plugin_library AS dl FROM "+
			"information_schema.plugins WHERE "+
			"plugin_name IN ('clone', 'rpl_semi_sync_source', 'rpl_semi_sync_master') "+
			"AND plugin_library IS NOT NULL AND BINARY plugin_name NOT IN (SELECT BINARY name FROM mysql.plugin)")
	}
	return err
}

// planPlugins installs the plugins that a server lacks.
func (p *Plan) planPlugins(s *server) {
	for _, row := range s.unlisted {
		if !p.followsOnly(s) {
			p.addSQL(s, "list the plugin "+row["name"]+" again, so that the next start loads it",
				s.Unlogged("INSERT IGNORE INTO mysql.plugin VALUES ("+instance.Literal(row["name"])+", "+
					instance.Literal(row["dl"])+")")...)
		}
	}
	before := len(p.Steps)
	for _, l := range p.lacksOf(s) {
		if p.phaseOf(s, l) == withPlugins {
			p.planUnlist(s, "rpl_semi_sync_source", "rpl_semi_sync_master")
			p.addInstall(s, "fix: "+l.Text, l.SQL)
		}
	}
	if !p.followsOnly(s) && !s.MariaDB() && !s.clone && !p.opts.NoClone {
		p.planUnlist(s, "clone")
		p.addInstall(s, "install the CLONE plugin, which copies and rebuilds servers",
			s.Writing("INSTALL PLUGIN clone SONAME 'mysql_clone.so'"))
	}
	if len(p.Steps) > before && len(s.persisted.others) > 0 {
		p.warn("%s can deadlock if a client logs in while a plugin is installed, because it has persisted %s. "+
			"MySQL also returns to the persisted values. %s",
			s.Name, strings.Join(s.persisted.others, ", "), seeInstalling)
	}
}

// planUnlist removes plugins from mysql.plugin that are not loaded. A loaded dump leaves such rows, and INSTALL
// PLUGIN fails because of them.
func (p *Plan) planUnlist(s *server, plugins ...string) {
	for _, name := range plugins {
		if slices.Contains(s.unloaded, name) {
			p.addSQL(s, "forget the plugin "+name+", which is listed, but not loaded",
				s.Unlogged("DELETE FROM mysql.plugin WHERE name = "+instance.Literal(name))...)
		}
	}
}
