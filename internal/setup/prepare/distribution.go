package prepare

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
)

// The packages of the distributions set a server up for one machine. This file names what they leave in the way.

// bindAdvice names the files of Debian and Ubuntu, because they override those in conf.d.
const bindAdvice = "set bind-address = 0.0.0.0 in its configuration, and restart it. Debian and Ubuntu have that " +
	"line in /etc/mysql/mariadb.conf.d/50-server.cnf or /etc/mysql/mysql.conf.d/mysqld.cnf"

// refusedAdvice is for a server that refuses the connection. Debian gives the machine's own name the address
// 127.0.1.1, at which a server that listens on one address is not found.
func refusedAdvice(ctx context.Context, s mysqlctl.Server) string {
	found, _ := lookup.Addresses(ctx, s.Host) // the connection has just used them
	if lookup.IsLoopback(s.Host) || len(found) == 0 || !found[0].IsLoopback() {
		return bindAdvice
	}
	return fmt.Sprintf("check its bind-address, because %s is %s on this machine. If it listens on one other "+
		"address, give %[1]s that address in /etc/hosts, which needs no restart. If it listens only on loopback, %[3]s",
		s.Host, found[0], bindAdvice)
}

// packageFiles reads what no variable of a MariaDB shows. A file that the administrator cannot read is NULL.
// Only the package's own server has the path of mariadb.socket.
const packageFiles = "SELECT @@socket LIKE '%/run/mysqld/mysqld.sock' AND " +
	"LOAD_FILE('/etc/systemd/system/sockets.target.wants/mariadb.socket') IS NOT NULL AS activated, " +
	"LEFT(COALESCE(LOAD_FILE(CONCAT(@@datadir, 'mariadb_upgrade_info')), " +
	"LOAD_FILE(CONCAT(@@datadir, 'mysql_upgrade_info'))), 64) AS upgraded"

// packageState is what the files of a MariaDB's package show.
type packageState struct {
	// activated means that mariadb.socket is known to be enabled.
	activated bool
	// upgraded is the version of the last mariadb-upgrade, or "" if that is unknown.
	upgraded string
}

func (s *server) lookAtPackage(ctx context.Context, c mysqlctl.Conn) error {
	if !c.MariaDB() {
		return nil
	}
	row, err := instance.Row(ctx, c, packageFiles)
	s.packaged = packageState{row["activated"] == "1", row["upgraded"]}
	return err
}

// warnOfPackage only warns, because a tunnel can lead to a loopback address.
func (p *Plan) warnOfPackage(s *server) {
	remote := func(host string) bool { return !(instance.User{Host: host}).Local() }
	bound := s.Variables["bind_address"]
	if remote(s.Host) && !slices.ContainsFunc(strings.Split(bound, ","), remote) {
		p.warn("%s: bind-address is %s, so other machines reach it only through a socket unit or a tunnel: %s",
			s.Name, bound, bindAdvice)
	}
	if s.packaged.activated {
		p.owe("%s: mariadb.socket is enabled, so the connections of kingbus start the server after you have "+
			"stopped it: run `systemctl disable --now mariadb.socket` there. From its next start, bind-address applies",
			s.Name)
	}
	if last, known := version.Parse(s.packaged.upgraded); known && version.Older(s.packaged.upgraded, s.Version) {
		p.owe("%s: its system tables are still those of MariaDB %d.%d. mariadb-upgrade fails while kingbus fences "+
			"a server: run it there when the server replicates, or is the source", s.Name, last.Major, last.Minor)
	}
}
