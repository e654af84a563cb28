package past

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// This file has the traits that only backups notice: zones, plugins, engines, tablespaces and upgrades.

// backupTrait is a trait of all servers. since runs at the source after the first backup.
type backupTrait struct {
	trait
	since func(*server)
}

// times has values that depend on the time zone, and an index on one of them.
const times = `USE shop; CREATE TABLE times (id INT PRIMARY KEY, at TIMESTAMP NULL, day DATE AS (DATE(at)) VIRTUAL,
	KEY (day)); INSERT INTO times (id, at) VALUES (1, '2026-03-01 03:00'), (2, '2026-03-01 23:00');
	ALTER TABLE times ADD seen DATETIME DEFAULT NOW(); UPDATE times SET at = at + INTERVAL 2 HOUR`

// namedZone fills the tables of time zones, as mysql_tzinfo_to_sql does.
const namedZone = `INSERT INTO mysql.time_zone VALUES (9001, 'N');
	INSERT INTO mysql.time_zone_name VALUES ('Far/East', 9001);
	INSERT INTO mysql.time_zone_transition_type VALUES (9001, 0, 36000, 0, 'FET')`

func fill(table, options string) string {
	return "USE shop; CREATE TABLE " + table + " (id INT NOT NULL, name VARCHAR(9)) " + options +
		"; INSERT INTO " + table + " VALUES (1, 'a'), (2, 'b')"
}

// installing returns a function that installs a plugin at all servers, and then uses it at the source.
func installing(plugin, library, use string) func(*server) {
	return func(s *server) {
		for _, each := range s.site.servers {
			each.despiteReadOnly("INSTALL PLUGIN " + plugin + " SONAME '" + library + "'")
		}
		s.query(use)
	}
}

// fillOutside stops the replicas first, because all servers of the test would use the same file.
func fillOutside(dir string) func(*server) {
	return func(s *server) {
		for _, replica := range s.site.servers[1:] {
			stall("STOP REPLICA")(replica)
		}
		s.query(fill("far", "DATA DIRECTORY = '"+filepath.Join(dir, filepath.Base(s.Dir))+"'"))
	}
}

// upgrade starts the next release series on the data of each server, and last on those of the source.
func upgrade(source *server) {
	source.site.book.Stop()
	for _, s := range slices.Backward(source.site.servers) {
		must(s.t, s.Stop())
		removed := []string{"--mysql-native-password=ON", "--replica-parallel-workers=0"}
		s.Instance = mysqltest.Start(s.t, mysqltest.Options{
			Name: s.Name, Flavour: mysqltest.MySQL97, Port: s.Port, Copy: s.Instance, Persist: true, Own: true,
			Args: slices.DeleteFunc(s.options(""), func(o string) bool { return slices.Contains(removed, o) }),
		})
	}
	rig.AwaitValue(source.t, source.Instance, "SELECT @@read_only", "0")
	source.query(writeNote)
}

func (d dialect) backupTraits(t *testing.T) []backupTrait {
	dir := mysqltest.OpenDir(t)
	login, loginLibrary := d.pick("mysql_no_login", "ed25519"), d.pick("mysql_no_login.so", "auth_ed25519.so")
	addUser := "CREATE USER late IDENTIFIED " + d.pick("WITH mysql_no_login",
		"VIA ed25519 USING PASSWORD('A-password-that-has-32-letters!!')")
	rare, rareLibrary := d.pick("simple_parser", "mysql_json"), d.pick("mypluglib.so", "type_mysql_json.so")
	useRare := d.pick(fill("words", "")+"; CREATE FULLTEXT INDEX f ON words (name) WITH PARSER simple_parser",
		writeNote)
	all := []backupTrait{
		{trait{name: "offset-zone", uses: "zone", args: "--default-time-zone=+08:00"}, run(times)},
		{
			trait{name: "named-zone", uses: "zone", local: namedZone, later: run("SET GLOBAL time_zone = 'Far/East'")},
			run(times),
		},
		{trait{name: "login-plugin", uses: "login", args: "--plugin-load-add=" + loginLibrary}, run(addUser)},
		{trait{name: "late-login-plugin", uses: "login"}, installing(login, loginLibrary, addUser)},
		{trait{name: "rare-plugin", uses: "rare", args: "--plugin-load-add=" + rareLibrary}, run(useRare)},
		{trait{name: "late-rare-plugin", uses: "rare", named: rare}, installing(rare, rareLibrary, useRare)},
		{
			trait{name: "archive-engine", named: "shop.history", local: fill("history", "ENGINE = ARCHIVE"),
				args: d.pick("", "--plugin-load-add=ha_archive.so")},
			run("INSERT INTO shop.history VALUES (3, 'c')"),
		},
		{
			trait{name: "blackhole-engine", args: d.pick("", "--plugin-load-add=ha_blackhole.so")},
			run(fill("void", "ENGINE = BLACKHOLE")),
		},
		{trait{name: "late-myisam", named: "shop.legacy"}, run(fill("legacy", "ENGINE = MyISAM"))},
		{
			trait{name: "late-outside", uses: "applier", named: "outside of its data directory",
				args: d.pick("--innodb-directories="+dir, "")},
			fillOutside(dir),
		},
	}
	if !d.maria {
		return append(all, backupTrait{
			trait{name: "late-upgrade", uses: "applier lock login rare semi-sync", named: `upgrade|9\.7`}, upgrade,
		})
	}
	keys := filepath.Join(mysqltest.OpenDir(t), "keys")
	must(t, os.WriteFile(keys, []byte("1;"+strings.Repeat("5a", 32)+"\n"), 0o644))
	return append(all,
		backupTrait{
			trait{name: "aria", local: fill("pages", "ENGINE = Aria")}, run("UPDATE shop.pages SET name = 'c'"),
		},
		backupTrait{
			trait{name: "late-encryption", named: "encrypted data",
				args: "--plugin-load-add=file_key_management.so --file-key-management-filename=" + keys},
			run(fill("secrets", "ENCRYPTED = YES")),
		},
	)
}
