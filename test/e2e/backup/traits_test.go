package backup

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha1"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// startEncrypting starts the node of a source that encrypts its data.
func (s *site) startEncrypting() {
	s.encrypts = true
	s.startNode()
	s.awaitArchive()
}

// TestMariaTraits backs up a replica with a backlog. The servers have encryption, plugins from their options, a
// mild password policy, remote tables and disabled events.
func TestMariaTraits(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	const password = "the-password-of-the-keys"
	keys := filepath.Join(mysqltest.OpenDir(t), "keys")
	through := mysqltest.OpenPlugins(mysqltest.Installed(t, mysqltest.MariaDB118))
	writeKeyFile(t, keys, password)
	s := newSource(t, mysqltest.MariaDB118, "file://"+t.TempDir(), func(o *mysqltest.Options) {
		o.Through = through
		o.Args = append(o.Args, "--plugin-load-add=auth_ed25519;ha_archive;ha_federatedx;file_key_management",
			"--file-key-management-filename="+keys, "--file-key-management-filekey="+password,
			"--innodb-encrypt-tables=ON", "--innodb-encrypt-log", "--default-time-zone=+08:00",
			"--skip-character-set-client-handshake")
	})
	s.startEncrypting()
	far := fmt.Sprintf("(n INT) ENGINE = FEDERATED CONNECTION = 'mysql://dba:%s@%s/d/near'", rig.Password,
		s.source.Addr())
	const event = " ON SCHEDULE EVERY 1 DAY STARTS NOW() + INTERVAL 1 DAY "
	s.query(s.source, `USE d; CREATE TABLE near (n INT); CREATE TABLE far `+far+`;
		CREATE TABLE old (n INT) ENGINE = ARCHIVE; INSERT INTO old VALUES (1); CREATE TABLE cache (n INT);
		CREATE TABLE days (id INT PRIMARY KEY, at TIMESTAMP NULL, day DATE AS (DATE(at)) VIRTUAL, KEY (day));
		CREATE TABLE parts (n INT) PARTITION BY HASH (n) PARTITIONS 70; INSERT INTO altered VALUES (1, 'a')`)
	s.awaitArchive()
	cmd := s.command(append([]string{"backup", "create", "--from", s.source.Addr()}, s.login...)...)
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `ulimit -Sn 64; exec "$0" "$@"`}, cmd.Args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("with a low limit of open files: %v\n%s", err, out)
	}
	var restored restorer.Outcome
	s.run(0, &restored, "restore", "--into", s.target(), "--to", "latest", "--replica")
	rig.Wants(t, strings.Join(restored.Warnings, "\n"), scratch.MariaKeyring, "auth_ed25519.so")
	s.offers(restored, mysqltest.MariaDB118, `client_handshake = "OFF"`, `default_time_zone = "+08:00"`,
		`plugin_load_add = "auth_ed25519.so"`)
	first, replica := restored.Plan.Backup, s.start("db2", restored.Dir, "--read-only")
	s.prepare(replica)

	s.query(s.source, "USE d; CREATE EVENT paused"+event+"DISABLE DO DO 1; "+
		"CREATE EVENT resumed"+event+"DISABLE DO DO 1")
	s.awaitReplica(replica)
	s.awaitEvent("`d`.`resumed`")
	s.query(replica, "SET sql_log_bin = 0; INSERT INTO d.cache VALUES (1)")
	slow, err := replica.Session(t.Context())
	s.must(err)
	s.must(slow.Exec(t.Context(), "BEGIN; SELECT * FROM d.altered FOR UPDATE"))
	s.query(replica, "STOP SLAVE; SET GLOBAL innodb_lock_wait_timeout = 9999, GLOBAL slave_parallel_threads = 4; "+
		"START SLAVE")
	s.query(s.source, "UPDATE d.altered SET v = 'b'; INSERT INTO d.ledger VALUES (1); INSERT INTO d.ledger VALUES (2)")
	rig.AwaitValue(t, replica, "SELECT COUNT(*) FROM information_schema.processlist "+
		"WHERE state = 'Waiting for prior transaction to commit'", "2")
	s.awaitArchive()
	second := s.create(replica)
	s.must(slow.Close())
	replica.Kill()
	var tested restorer.Tested
	rig.Wants(t, s.run(0, &tested, "backup", "test", "--ignore-table", "d.cache"), "not compared  `d`.`cache`")
	if tested.Restored != first || tested.LeftOut != 1 {
		t.Errorf("got %+v", tested)
	}

	s.query(s.source, `USE d; INSTALL SONAME 'simple_password_check';
		SET GLOBAL simple_password_check_other_characters = 0;
		CREATE USER ed IDENTIFIED VIA ed25519 USING PASSWORD('Xk3vPq9LmT2w'); INSERT INTO old VALUES (2);
		ALTER EVENT resumed ENABLE; CREATE EVENT born`+event+`DISABLE DO DO 1;
		SET binlog_format = ROW; INSERT INTO days (id, at) VALUES (1, '2026-12-01 03:00:00');
		BEGIN; INSERT INTO far VALUES (1); INSERT INTO ledger VALUES (3); COMMIT;
		CREATE TABLE far2 `+far+`; INSERT INTO far2 VALUES (2); RENAME TABLE far2 TO far3;
		SET binlog_format = STATEMENT; INSERT INTO far3 VALUES (3); DROP TABLE far, cache;
		CREATE TABLE far (n INT); INSERT INTO far VALUES (4)`)
	s.awaitArchive()
	s.must(os.Remove(keys))
	restored = s.restore(second, "--to", "latest", "--despite", "remote,zone")
	rig.Wants(t, strings.Join(restored.Doubts.Texts(), "\n"), "`d`.`far2` did not get the engine FEDERATED")
	if !slices.Equal(restored.Events, []string{"`d`.`purging`", "`d`.`resumed`"}) || len(restored.UnknownEvents) > 0 {
		t.Errorf("the events %v ran, and %v are unknown", restored.Events, restored.UnknownEvents)
	}
	s.must(os.Rename(filepath.Join(restored.Dir, restored.Keyring), keys))
	s.same(s.start("restored", restored.Dir), `SELECT * FROM d.ledger; SELECT * FROM d.old; SELECT * FROM d.near;
		SELECT * FROM d.far; SELECT * FROM d.altered; SHOW CREATE USER ed; SHOW TABLES FROM d LIKE 'cache';
		SELECT id FROM d.days FORCE INDEX (day) WHERE day = '2026-12-01';
		SELECT event_name FROM information_schema.events WHERE status = 'DISABLED' ORDER BY 1`)
	s.hidesPassword()
}

// offers checks the settings that a restore has left beside the data.
func (s *site) offers(o restorer.Outcome, flavour mysqltest.Flavour, lines ...string) {
	options, err := os.ReadFile(o.Options)
	s.must(err)
	list, err := os.ReadFile(filepath.Join(o.Dir, "kingbus-variables.txt"))
	s.must(err)
	rig.Wants(s.T, string(options), lines...)
	rig.Wants(s.T, string(list), "\nmax_error_count = ", "\ntime_zone = ")
	if strings.Contains(string(options)+string(list), "the-password") {
		s.Error("the settings have a secret")
	}
	replica := portable.Replica{Mysqld: mysqltest.Installed(s.T, flavour), Replaced: true}
	_, err = portable.Check(s.Context(), string(options), replica)
	s.must(err)
}

// hidesPassword checks the error of a replay that stops at an account statement.
func (s *site) hidesPassword() {
	t := s.T
	s.query(s.source, "SET sql_log_bin = 0; CREATE USER lost IDENTIFIED BY 'Xk3vPq9LmT2w'; SET sql_log_bin = 1; "+
		"alter user lost\nidentified by 'Secret4Ever'")
	s.awaitArchive()
	refusal := s.refused()
	rig.Wants(t, refusal, "alter user lost", "--before-gtid 0-")
	if strings.Contains(refusal, "Secret4Ever") {
		t.Error("the error has the password")
	}
}

// same checks that a server and the source have the same results.
func (s *site) same(db *mysqltest.Instance, queries string) {
	s.Helper()
	if got, want := fmt.Sprint(s.query(db, queries)), fmt.Sprint(s.query(s.source, queries)); got != want {
		s.Errorf("got %s, want %s", got, want)
	}
}

// writeKeyFile writes a key file for file_key_management, like `openssl enc -aes-256-cbc -md sha1`.
func writeKeyFile(t *testing.T, path, password string) {
	const salt = "12345678"
	var secret, last []byte
	for len(secret) < 48 {
		sum := sha1.Sum(append(last, password+salt...))
		last, secret = sum[:], append(secret, sum[:]...)
	}
	block, err := aes.NewCipher(secret[:32])
	if err != nil {
		t.Fatal(err)
	}
	text := append([]byte("1;"+strings.Repeat("5a", 32)+"\n"), bytes.Repeat([]byte{13}, 13)...)
	cipher.NewCBCEncrypter(block, secret[32:48]).CryptBlocks(text, text)
	if err := os.WriteFile(path, append([]byte("Salted__"+salt), text...), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestMySQLTraits has a source that encrypts its first table after a backup. It also has a multi-valued index, and
// an account and an event that a plain replica would get wrong.
func TestMySQLTraits(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	one := []mysqltest.Flavour{mysqltest.MySQL84}
	for _, flavour := range need.More(t, one, append(one, mysqltest.MySQL80)) {
		t.Run(string(flavour), func(t *testing.T) {
			keys := filepath.Join(t.TempDir(), "keys")
			s := newSite(t, flavour, "file://"+t.TempDir(), func(o *mysqltest.Options) { useKeyring(t, o, keys) })
			s.query(s.source, `USE d; CREATE TABLE tagged (id INT PRIMARY KEY, tags JSON,
				KEY ((CAST(tags AS UNSIGNED ARRAY)))); INSERT INTO tagged VALUES (1, '[1, 2]');
				INSTALL COMPONENT 'file://component_validate_password'; SET GLOBAL validate_password.policy = LOW,
				GLOBAL validate_password.mixed_case_count = 0, GLOBAL validate_password.number_count = 0,
				GLOBAL validate_password.special_char_count = 0; SET GLOBAL validate_password.length = 0`)
			first := s.create(s.source)
			s.query(s.source, `USE d; INSTALL PLUGIN mysql_no_login SONAME 'mysql_no_login.so'; CREATE USER open;
				CREATE USER closed IDENTIFIED WITH mysql_no_login; INSERT INTO tagged VALUES (2, '[3]');
				CREATE TABLE secret (n INT PRIMARY KEY) ENCRYPTION = 'Y'; INSERT INTO secret VALUES (1)`)
			second := s.create(s.source)
			s.test(first)
			wait.For(t, "the warning about the node", rig.Paced(rig.CommandPause, func() error {
				out, _ := s.node.Run("check", "--all") // one server reaches no goal of a failover
				return wait.That(strings.Contains(out, "the source encrypts tables"), "check says %s", out)
			}))

			s.query(s.source, `ALTER INSTANCE ROTATE INNODB MASTER KEY; INSERT INTO d.secret VALUES (2);
				CREATE EVENT d.paused ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1`)
			s.awaitArchive()
			o := s.restore(second, "--to", "latest")
			s.must(os.Rename(filepath.Join(o.Dir, o.Keyring), keys))
			s.offers(o, flavour, `validate_password.policy = "LOW"`)
			s.same(s.startRestored("restored", o), "SELECT * FROM d.secret; SHOW CREATE TABLE d.secret; "+
				"SHOW CREATE EVENT d.paused")
		})
	}
}

// useKeyring gives a MySQL a keyring file. 8.4 has only the component, whose manifest must be beside the binary.
func useKeyring(t *testing.T, o *mysqltest.Options, keys string) {
	if o.Flavour == mysqltest.MySQL80 {
		o.Args = append(o.Args, "--early-plugin-load=keyring_file.so", "--keyring-file-data="+keys)
		return
	}
	const script = `base=${2%/bin/*}; ln -s "$2" "$base"/lib/plugin/*.so "$0"
		echo '{"components": "file://component_keyring_file"}' >"$0/mysqld.my"
		echo '{"path": "'"$1"'", "read_only": false}' >"$0/component_keyring_file.cnf"
		shift 2; exec "$0/mysqld" "$@" --basedir="$base" --plugin-dir="$0"`
	o.Through = []string{"/bin/sh", "-c", script, t.TempDir(), keys}
}

// awaitEvent waits until the archive knows a scheduled event of the source. The leader asks for them at intervals.
func (s *site) awaitEvent(name string) {
	key, err := os.ReadFile(s.archive[3])
	s.must(err)
	identities, err := archive.ParseIdentities(string(key))
	s.must(err)
	folder := store.Folder(strings.TrimPrefix(s.archive[1], "file://"))
	a := archive.New(archive.Config{Store: folder, Identities: identities})
	wait.For(s, "the event "+name, func() error {
		settings, err := a.Settings(s.Context())
		if err != nil {
			return err
		}
		events, err := roster.Read(settings).Source.Events()
		_, known := events[name]
		return wait.That(known, "the archive has %v: %v", events, err)
	})
}
