package scratch

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/mysql/sysvar"
)

// Inherited are the variables that a scratch server takes over from the original. A manifest has their values.
var Inherited = sysvar.With(sysvar.Start | sysvar.Replay | sysvar.Keyring)

// noPolicy lets MySQL's component validate_password accept each password. No option can disable a component.
var noPolicy = []string{
	"--loose-validate-password.policy=LOW", "--loose-validate-password.length=0",
	"--loose-validate-password.mixed-case-count=0", "--loose-validate-password.number-count=0",
	"--loose-validate-password.special-char-count=0", "--loose-validate-password.check-user-name=OFF",
}

// optionName returns the option that sets a variable.
func optionName(variable string) string {
	return strings.ReplaceAll(sysvar.OptionName(variable), "_", "-")
}

// inherit returns the options for the variables with a trait that the original has.
func (s *Server) inherit(trait sysvar.Trait) (args []string) {
	for _, name := range sysvar.With(trait) {
		value, set := s.cfg.Options[name] // an empty old_mode is not the default
		if set && !sysvar.IsUnset(name, value) {
			args = append(args, "--loose-"+optionName(name)+"="+value)
		}
	}
	return args
}

// relayLog is a name that the original has not used. Its index of relay logs may have absolute paths.
const relayLog = "kingbus-scratch-relay"

// identityFiles have the UUID and the channels of a server.
var identityFiles = []string{"auto.cnf", relayLog + "*", "master*.info", "multi-master.info", "relay-log*.info"}

// common returns the options that an initialization needs too. --no-defaults must be the first.
func (s *Server) common() []string {
	args := []string{"--no-defaults", "--datadir=" + s.cfg.DataDir, "--tmpdir=" + s.temp.Path}
	args = append(args, s.inherit(sysvar.Start)...)
	if s.cfg.Binlog == "" {
		args = append(args, "--skip-log-bin")
	} else {
		args = append(args, "--log-bin="+s.cfg.Binlog, "--loose-binlog-expire-logs-seconds=0")
	}
	if s.cfg.Program.MariaDB() {
		return args
	}
	return append(args, "--auto-generate-certs=OFF", "--loose-sha256-password-auto-generate-rsa-keys=OFF",
		"--loose-caching-sha2-password-auto-generate-rsa-keys=OFF")
}

// options returns the command line of the server.
func (s *Server) options(here installation) []string {
	args := append(s.common(), "--skip-networking", "--socket="+s.socket(), "--init-file="+s.initFile(),
		"--pid-file="+filepath.Join(s.run.Path, "pid"), "--secure-file-priv="+s.temp.Path,
		fmt.Sprint("--server-id=", 1<<31+rand.Uint32N(1<<31-1)), "--relay-log="+relayLog, "--loose-skip-symbolic-links",
		"--innodb-buffer-pool-load-at-startup=OFF", "--innodb-buffer-pool-dump-at-shutdown=OFF")
	if s.cfg.Recipient == nil { // an empty server lacks the tables of time zones and stopwords
		args = append(args, s.inherit(sysvar.Replay)...)
		// The page cache has the files of a new copy, or the next step reads them again. With O_DIRECT, a scan of a
		// table would wait for the disk, and take several times as long.
		args = append(args, "--loose-innodb-flush-method=fsync")
	}
	if Keyring(s.cfg.DataDir) != "" {
		args = append(args, s.inherit(sysvar.Keyring)...)
	}
	if s.cfg.Program.MariaDB() {
		// With DISABLED, MariaDB refuses the statements about events.
		args = append(args, "--skip-slave-start", "--event-scheduler=OFF", "--loose-wsrep-on=OFF", "--skip-ssl")
	} else {
		args = append(args, "--skip-replica-start", "--event-scheduler=DISABLED", "--persisted-globals-load=OFF",
			"--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--loose-mysqlx=OFF",
			"--loose-group-replication-start-on-boot=OFF", "--loose-mysql-native-password=ON")
		args = append(args, noPolicy...)
	}
	permissive := sysvar.ForReplay()
	for _, name := range slices.Sorted(maps.Keys(permissive)) {
		args = append(args, "--loose-"+optionName(name)+"="+permissive[name])
	}
	return slices.Concat(args, s.pluginOptions(here), s.cfg.Args, s.keyringOptions())
}
