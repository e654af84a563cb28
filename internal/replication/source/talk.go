package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
)

const (
	// queryTimeout limits the wait for an answer before the dump begins. It is long because SHOW
	// BINARY LOGS waits for locks that a busy source holds.
	queryTimeout = 30 * time.Second
	// readBuffer is in bytes. A run of small transactions fits into one read.
	readBuffer = 128 << 10
	// replicaVersion is the client version in the connection attributes.
	replicaVersion = "9.7.4"
)

// grants returns the statement that gives the account its privileges, for messages.
func (c *Config) grants() string {
	return "on the source: GRANT " + instance.FollowGrants + " ON *.* TO " + instance.Literal(c.User) + ". " +
		instance.UnloggedFirst
}

// password returns the password for the next login, or a *Problem.
func (c *Config) password(ctx context.Context) ([]byte, error) {
	if c.Password == nil {
		return nil, nil
	}
	password, err := c.Password(ctx)
	if err != nil {
		return nil, &Problem{
			Kind:   KindLogin,
			Reason: "cannot read the password for the source",
			Action: "check the configuration",
			Err:    err,
		}
	}
	return password, nil
}

// dial connects and logs in.
func dial(ctx context.Context, cfg *Config) (*wire.Client, error) {
	address := net.JoinHostPort(cfg.Host, strconv.Itoa(int(cfg.Port)))
	password, err := cfg.password(ctx)
	if err != nil {
		return nil, err
	}
	how := wire.ClientConfig{
		Address:       address,
		Dial:          cfg.Dial,
		User:          cfg.User,
		Password:      password,
		Attributes:    wire.ReplicaAttributes("mysqld", replicaVersion, ""),
		ClearPassword: cfg.ClearPassword,
		ReadTimeout:   queryTimeout,
		WriteTimeout:  queryTimeout,
		ReadBuffer:    readBuffer,
		Compression:   cfg.Compression,
		ZstdLevel:     cfg.ZstdLevel,
	}
	c, err := cfg.Dialer.DialFor(ctx, cfg.target, how)
	if wire.IsCode(err, wire.ErWrongCompression) && how.Compression&^wire.Uncompressed == 0 {
		how.Compression = wire.Zstd | wire.Zlib
		c, err = cfg.Dialer.DialFor(ctx, cfg.target, how)
	}
	if err != nil {
		return nil, loginProblem(cfg, err)
	}
	return c, nil
}

// Login connects to the source as a Puller does, for other statements. It uses only the fields of cfg
// for a login.
func Login(ctx context.Context, cfg Config) (*wire.Client, error) { return dial(ctx, &cfg) }

// loginProblem turns the error of a login into a Problem, if a human has to solve it.
func loginProblem(cfg *Config, err error) error {
	switch {
	case wire.IsCode(err, wire.ErAccessDenied, wire.ErHostNotPrivileged, wire.ErDBAccessDenied):
		return &Problem{
			Kind:   KindLogin,
			Reason: "the source refuses the login",
			Action: "check the user, the password, and the hosts from which the account may log in. " +
				instance.UnloggedFirst,
			Err: err,
		}
	case wire.LoginDenied(err): // no Problem, so that the leader asks whether another node can log in
		return fmt.Errorf("%w. Check the user, the hosts from which it may log in, its password, and its "+
			"authentication plugin. %s", err, instance.UnloggedFirst)
	case wire.IsCode(err, wire.ErHostIsBlocked):
		known := "" // the refusal replaces the greeting
		if cfg.Stream != nil {
			known = cfg.Stream.Status().Source.Version
		}
		return &Problem{
			Kind:   KindBlocked,
			Reason: "the source refuses all connections from this machine, after too many interrupted logins",
			Action: "on the source: " + instance.Unblock(known) + ". A higher max_connect_errors prevents this",
			Err:    err,
		}
	case errors.As(err, new(*follow.KeyError)):
		return keyProblem(err)
	case errors.Is(err, dialer.ErrPolicy):
		return &Problem{Kind: KindLogin, Reason: "this node cannot use its TLS settings", Err: err,
			Action: "check source-tls and its files"}
	case errors.Is(err, wire.ErrInsecurePassword):
		return &Problem{
			Kind:   KindLogin,
			Reason: "the source asks for the password, but the connection is not encrypted",
			Err:    err,
			Action: "use TLS (mode preferred or stricter), configure the source's public key, " +
				"or allow kingbus to request it",
		}
	case errors.Is(err, wire.ErrClearPassword):
		return &Problem{Kind: KindLogin, Reason: "the source asks for the password in clear text", Err: err,
			Action: "set source-tls to verify-identity, with the CA certificate of the service in source-tls-ca, or " +
				"to pinned"}
	case errors.Is(err, wire.ErrTLSRequired):
		return &Problem{Kind: KindLogin, Reason: "TLS is required, and the source does not offer it", Err: err,
			Action: "give the source a certificate: see docs/security.md#the-source. " +
				"Or, to let the password and the rows " +
				"cross the network unprotected, run `kingbus config set source-tls=preferred`"}
	case errors.Is(err, wire.ErrAuthUnsupported):
		return &Problem{
			Kind:   KindLogin,
			Reason: "the source asks for an authentication method that kingbus does not support",
			Err:    err,
			Action: "let the account use caching_sha2_password, sha256_password or mysql_native_password. " +
				instance.UnloggedFirst,
		}
	case errors.Is(err, wire.ErrNoCompression), wire.IsCode(err, wire.ErWrongCompression, wire.ErWrongCompressionLevel):
		return &Problem{
			Kind:   KindLogin,
			Reason: "the source does not accept the configured compression",
			Err:    err,
			Action: "compare --source-compression, or the setting in `kingbus source show`, with " +
				"protocol_compression_algorithms on the source",
		}
	case wire.Expired(err):
		return &Problem{Kind: KindLogin, Reason: "the source's certificate is not valid at this time", Err: err,
			Action: "if the clock of this node is right, " + instance.RenewCertificate}
	case IsCertificate(err):
		return &Problem{Kind: KindLogin, Reason: "the source's certificate is not accepted", Err: err,
			Action: "check the CA. With verify-identity, the certificate must also name the host " + cfg.Host}
	case wire.IsCode(err, wire.ErSecureTransportRequired):
		return &Problem{
			Kind:   KindLogin,
			Reason: "the source requires TLS",
			Action: "use TLS mode preferred or stricter",
			Err:    err,
		}
	}
	return err
}

// printable removes control characters from a peer's text, and shortens it, for messages.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(s[:min(len(s), 600)], "?"))
}

// talk sends the queries and statements that a MySQL replica sends before a dump, in the same
// order, and those that kingbus needs in addition.
type talk struct {
	ctx context.Context
	c   *wire.Client
	cfg *Config
	// locked means that the list of files must not be requested, see errLocked. Otherwise, patience
	// limits the wait for the list.
	locked   bool
	patience time.Duration
	// resumes is set if the facts are for a link that continues the stream, or for a comparison with the stream.
	// A comparison also sets allFiles. See talk.list.
	resumes  *standing
	allFiles bool
	// recalled has the last known variables if no statement may wait for a lock: see talk.recall.
	recalled map[string]string
}

// listTimeout limits the wait for the list of files if kingbus can continue without it.
const listTimeout = 3 * time.Second

// errLocked means that the source does not return the list of its files. While the source waits to
// rotate its binlog, it holds the lock on that list until all commits are finished. With semi-sync,
// these commits may wait for an acknowledgement by kingbus, which only comes after kingbus has
// requested the binlog. See MYSQL_BIN_LOG::new_file_impl in sql/binlog.cc; seen with 9.7. MariaDB holds
// that lock more often: see marialist.go.
var errLocked = errors.New("the source does not show its binlog files: it seems to wait for commits")

// value returns the first column of the first row as text. unknown reports that the source does not
// know the variable, or returned no row.
func (t *talk) value(sql string) (value string, unknown bool, err error) {
	res, err := t.c.Query(t.ctx, sql)
	if wire.IsCode(err, wire.ErUnknownSystemVariable) {
		return "", true, nil
	}
	if err != nil {
		return "", false, fmt.Errorf("%s: %w", sql, err)
	}
	if len(res.Rows) == 0 || len(res.Rows[0]) == 0 || res.Rows[0][0] == nil {
		return "", true, nil
	}
	return string(res.Rows[0][0]), false, nil
}

func (t *talk) set(sql string) error {
	if _, err := t.c.Exec(t.ctx, sql); err != nil {
		return fmt.Errorf("%s: %w", sql, err)
	}
	return nil
}

// facts asks for everything that the plan needs.
func (t *talk) facts() (*facts, error) {
	f := &facts{previous: t.previous, anonymous: t.anonymous}
	clock, _, err := t.value("SELECT UNIX_TIMESTAMP()")
	if err != nil {
		return nil, err
	}
	f.clockAhead = clockAhead(clock, t.cfg.Now())
	if err := t.askServer(f); err != nil {
		return nil, err
	}
	logBin, _, err := t.value("SELECT @@GLOBAL.LOG_BIN")
	if err != nil {
		return nil, err
	}
	if f.logBin = logBin == "1"; !f.logBin {
		return f, nil
	}
	rows, err := globalVariables(t.ctx, t.c)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", showVariables, err)
	}
	f.variables = servableOf(rows)
	if f.maria {
		if err := t.askNode(f, rows); err != nil {
			return nil, err
		}
	}
	if f.locked = t.locked; !f.locked {
		if err := t.list(f); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// clockAhead returns by how many seconds the source's clock is ahead of now. It returns 0 for small
// differences, which may come from the network delay and from rounding to seconds.
func clockAhead(seconds string, now time.Time) int64 {
	const doubt = 3
	n, err := strconv.ParseUint(seconds, 10, 32)
	if ahead := int64(n) - now.Unix(); err == nil && (ahead > doubt || ahead < -doubt) {
		return ahead
	}
	return 0
}

// askServer asks the source for its identity and its GTIDs.
func (t *talk) askServer(f *facts) error {
	id, _, err := t.value("SELECT @@GLOBAL.SERVER_ID")
	if err != nil {
		return err
	}
	n, err := strconv.ParseUint(id, 10, 32)
	if err != nil {
		return fmt.Errorf("server_id of the source: %w", err)
	}
	f.serverID = uint32(n)
	if f.version, _, err = t.value("SELECT VERSION()"); err != nil {
		return err
	}
	if t.c.Greeting().IsMariaDB() {
		f.version = version.OfMariaDB(f.version)
	}
	f.maria = version.IsMariaDB(f.version)
	if f.maria || !f.atLeast5(6) { // neither a UUID nor GTIDs of MySQL's kind
		f.gtidMode = "OFF"
		if !f.atLeast5(5) {
			return tooOld(f.version, "")
		}
		if f.maria {
			return t.askDomains(f)
		}
		return nil
	}
	return t.askGTIDs(f)
}

// askDomains asks a MariaDB server which transactions it has. MariaDB 5.5 has no GTIDs.
func (t *talk) askDomains(f *facts) error {
	engine, _, err := t.value("SELECT @@GLOBAL.binlog_storage_engine")
	if err != nil {
		return err
	}
	if engine != "" {
		return &Problem{
			Kind:   KindVersion,
			Reason: "the source stores its binlog in " + printable(engine) + ", and kingbus reads only binlog files",
			Action: "remove binlog_storage_engine from the configuration of the source, and restart it",
		}
	}
	f.begins, f.before = t.begins, t.before
	// A transaction that is applied now may be in the binlog a moment later. Asking in this order misses none.
	applied, _, err := t.value("SELECT @@GLOBAL.gtid_slave_pos")
	if err != nil {
		return err
	}
	if f.applied, err = gtid.ParsePosition(applied); err != nil {
		return fmt.Errorf("gtid_slave_pos of the source: %w", err)
	}
	f.executed, err = t.binlogState()
	return err
}

// errStateChanged means that a MariaDB was reset, or has deleted a domain, between two statements.
var errStateChanged = errors.New("gtid_binlog_state of the source has changed while kingbus read it")

// binlogState returns the transactions in the binlog of a MariaDB server.
func (t *talk) binlogState() (gtid.Set, error) {
	state, _, err := t.value("SELECT @@GLOBAL.gtid_binlog_state")
	if err != nil {
		return gtid.Set{}, err
	}
	position, _, err := t.value("SELECT @@GLOBAL.gtid_binlog_pos")
	if err != nil {
		return gtid.Set{}, err
	}
	set, err := gtid.ParseBinlogState(state, position)
	if err != nil {
		return gtid.Set{}, fmt.Errorf("gtid_binlog_state and gtid_binlog_pos of the source: %w", err)
	}
	for _, sid := range set.SIDs() {
		if _, there := set.Position().Last(domainOf(sid)); !there { // it would count as a deleted domain
			return gtid.Set{}, errStateChanged
		}
	}
	return set, nil
}

func tooOld(server, uuid string) error {
	return &Problem{
		Kind: KindVersion,
		Reason: fmt.Sprintf("the source is version %s with server_uuid %q; "+
			"kingbus follows MySQL 5.5 and later, and MariaDB", printable(server), printable(uuid)),
		Action: "choose another server",
	}
}

// askGTIDs asks for the UUID and the GTIDs, which MySQL has since 5.6.
func (t *talk) askGTIDs(f *facts) error {
	uuid, unknown, err := t.value("SELECT @@GLOBAL.SERVER_UUID")
	if err != nil {
		return err
	}
	parsed, err := gtid.ParseUUID(uuid)
	if unknown || err != nil {
		return tooOld(f.version, uuid)
	}
	f.uuid = parsed.String()
	mode, _, err := t.value("SELECT @@GLOBAL.GTID_MODE")
	if err != nil {
		return err
	}
	f.gtidMode = strings.ToUpper(mode)
	// A transaction that is owned now may be executed a moment later. Asking in this order misses
	// none.
	owned, _, err := t.value("SELECT @@GLOBAL.GTID_OWNED")
	if err != nil {
		return err
	}
	f.owned = instance.ParseOwned(owned)
	if f.executed, err = t.gtids("SELECT @@GLOBAL.GTID_EXECUTED"); err != nil {
		return err
	}
	f.purged, err = t.gtids("SELECT @@GLOBAL.GTID_PURGED")
	return err
}

func (t *talk) gtids(sql string) (gtid.Set, error) {
	text, _, err := t.value(sql)
	if err != nil {
		return gtid.Set{}, err
	}
	set, err := gtid.ParseSet(text)
	if err != nil {
		return gtid.Set{}, fmt.Errorf("%s: %w", sql, err)
	}
	return set, nil
}

// queryLog runs a statement that needs the lock on the binlog: see errLocked.
func (t *talk) queryLog(sql string) (*wire.Result, error) {
	ctx, cancel := context.WithTimeoutCause(t.ctx, cmp.Or(t.patience, queryTimeout), errLocked)
	defer cancel()
	return t.c.Query(ctx, sql)
}

func (t *talk) binlogs() ([]logFile, error) {
	res, err := t.queryLog("SHOW BINARY LOGS")
	switch {
	case wire.IsCode(err, wire.ErNoBinaryLogging):
		return nil, &Problem{
			Kind:   KindBinlogOff,
			Reason: "the source writes no binlog",
			Action: "start it with --log-bin and a --server-id",
			Err:    err,
		}
	case wire.IsCode(err, wire.ErSpecificAccessDenied, wire.ErAccessDenied):
		return nil, &Problem{
			Kind:   KindPrivilege,
			Reason: "the account may not list the source's binlog files: it lacks REPLICATION CLIENT",
			Action: t.cfg.grants(),
			Err:    err,
		}
	case err != nil:
		return nil, fmt.Errorf("SHOW BINARY LOGS: %w", err)
	}
	var files []logFile
	for _, row := range res.Rows {
		if len(row) < 2 {
			return nil, errors.New("SHOW BINARY LOGS: a row has fewer than two columns")
		}
		l := logFile{name: string(row[0])}
		if err := binlog.ValidName(l.name); err != nil {
			return nil, fmt.Errorf("SHOW BINARY LOGS: %w", err)
		}
		if l.size, err = strconv.ParseUint(string(row[1]), 10, 64); err != nil {
			return nil, fmt.Errorf("SHOW BINARY LOGS: %w", err)
		}
		files = append(files, l)
	}
	return files, nil
}

// previous reads the PREVIOUS_GTIDS event of a file, which follows its format description.
func (t *talk) previous(file string) (gtid.Set, bool, error) {
	info, err := t.info(file, binlog.TypePreviousGTIDs, 2)
	if err != nil || info == nil {
		return gtid.Set{}, false, err
	}
	set, err := gtid.ParseSet(string(info))
	if err != nil {
		return gtid.Set{}, false, fmt.Errorf("previous GTIDs of %s: %w", file, err)
	}
	return set, true, nil
}

// anonymous reports whether the event after PREVIOUS_GTIDS begins a transaction without a GTID.
func (t *talk) anonymous(file string) (bool, error) {
	info, err := t.info(file, binlog.TypeAnonymousGTID, 3)
	return info != nil, err
}

// begins reads the GTID_LIST event of a MariaDB server's file. START_ENCRYPTION may precede it.
func (t *talk) begins(file string) (gtid.Set, error) {
	info, err := t.info(file, binlog.TypeMariaGTIDList, 3)
	if err != nil {
		return gtid.Set{}, err
	}
	state, err := gtid.ParseAnySet(strings.Trim(string(info), "[]"))
	if err != nil {
		return gtid.Set{}, fmt.Errorf("GTID list of %s: %w", file, err)
	}
	return state, nil
}

// info returns what SHOW BINLOG EVENTS says about the event of a type among the first ones of a file, or
// nil if there is none.
func (t *talk) info(file string, typ binlog.EventType, first int) ([]byte, error) {
	sql := fmt.Sprintf("SHOW BINLOG EVENTS IN %s LIMIT %d", instance.Literal(file), first)
	res, err := t.queryLog(sql)
	if wire.IsCode(err, wire.ErSpecificAccessDenied, wire.ErAccessDenied) {
		return nil, &Problem{
			Kind:   KindPrivilege,
			Reason: "the account may not read the source's binlog events: it lacks REPLICATION SLAVE",
			Action: t.cfg.grants(),
			Err:    err,
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", sql, err)
	}
	for _, row := range res.Rows {
		if len(row) >= 6 && string(row[2]) == typ.String() {
			return append([]byte{}, row[5]...), nil
		}
	}
	return nil, nil
}

// before asks a MariaDB server for the last transactions before a position.
func (t *talk) before(at binlog.Position) (gtid.Position, bool, error) {
	if at.Pos > 1<<32-1 { // the function takes 32 bits
		return gtid.Position{}, false, nil
	}
	text, unknown, err := t.value(fmt.Sprintf("SELECT BINLOG_GTID_POS(%s, %d)", instance.Literal(at.File), at.Pos))
	if wire.IsCode(err, wire.ErFileNotFound) { // it was removed by hand, and is still listed
		return gtid.Position{}, false, nil
	}
	if err != nil || unknown {
		return gtid.Position{}, false, err
	}
	p, err := gtid.ParsePosition(text)
	return p, err == nil, err
}

// skipTo asks a MariaDB server to leave out, in each domain, everything up to the transaction in p.after.
// With strict mode, the server must have that transaction itself. Other plans need no such request.
func (t *talk) skipTo(p plan) error {
	if !p.byDomain {
		return nil
	}
	after := p.after.Clone()
	for _, domain := range p.whole {
		after.Remove(domain)
	}
	return t.set(fmt.Sprintf("SET @slave_connect_state = '%s', @slave_gtid_strict_mode = 1", after))
}

// Limits for the variables that are stored.
const (
	maxVariables     = 2000
	maxVariableValue = 2 << 10 // bytes
	maxVariableBytes = 256 << 10
)

const showVariables = "SHOW GLOBAL VARIABLES"

// liftRowLimit undoes a global sql_select_limit for a session. The limit would also cut the results of SHOW.
func liftRowLimit(ctx context.Context, c *wire.Client) error {
	if _, err := c.Exec(ctx, "SET SESSION sql_select_limit = 18446744073709551615"); err != nil && !wire.Alive(err) {
		return err
	}
	return nil // another binlog server may not know the variable
}

// globalVariables returns all rows of showVariables.
func globalVariables(ctx context.Context, c *wire.Client) ([][][]byte, error) {
	if err := liftRowLimit(ctx, c); err != nil {
		return nil, err
	}
	return query(ctx, c, showVariables)
}

// servableOf returns those of the source's global variables that kingbus can present as its own: see
// servable.
func servableOf(rows [][][]byte) map[string]string {
	out := map[string]string{}
	total := 0
	for _, row := range rows {
		if len(row) < 2 {
			continue
		}
		name, value := strings.ToLower(string(row[0])), string(row[1])
		total += len(name) + len(value)
		if len(out) >= maxVariables || total > maxVariableBytes {
			break
		}
		if len(value) <= maxVariableValue && servable(name) {
			out[name] = value
		}
	}
	return out
}

// servable reports whether kingbus can present a variable of the source as its own. It returns
// false for variables that describe the source's machine, contain secrets, or change all the time.
func servable(name string) bool {
	switch name {
	case "gtid_executed", "gtid_purged", "gtid_owned", "socket", "pid_file", "hostname", "bind_address",
		"admin_address", "port", "admin_port", "general_log", "slow_query_log", "timestamp", "secure_file_priv",
		"plugin_load", "plugin_load_add":
		return false
	}
	for _, prefix := range []string{
		"innodb_", "performance_schema", "mysqlx", "wsrep_", "aria_", "spider_", "myisam_", "ssl_", "admin_ssl",
		"admin_tls", "tls_", "report_", "init_", "group_replication", "caching_sha2", "sha256_password",
		"validate_password", "relay_log", "replica_", "slave_", "ft_", "key_cache", "keyring", "authentication_",
		"audit", stream.NotePrefix,
	} {
		if strings.HasPrefix(name, prefix) {
			return false
		}
	}
	for _, part := range []string{
		"password", "secret", "_key", "dir", "_file", "_path", "_index", "_basename", "_hosts",
	} {
		if strings.Contains(name, part) {
			return false
		}
	}
	return true
}

// signEvery is the longest time between two signs of life that kingbus asks the source for. A
// failover begins soon after they end, and a new connection only after several times the heartbeat.
const signEvery = time.Second

// present tells the source which heartbeats and checksums kingbus wants. It returns the checksum
// algorithm of the events before the first format description.
func (t *talk) present(maria bool) (binlog.Checksum, error) {
	if maria { // otherwise MariaDB sends events in the format of MySQL 5.1
		if err := t.set("SET @mariadb_slave_capability = 4"); err != nil {
			return 0, err
		}
	}
	ns := min(t.cfg.Heartbeat, signEvery).Nanoseconds()
	if err := t.set(
		fmt.Sprintf("SET @master_heartbeat_period = %d, @source_heartbeat_period = %d", ns, ns)); err != nil {
		return 0, err
	}
	wanted := "@@global.binlog_checksum"
	if t.recalled != nil { // it applies only up to the first format description, so it may be out of date
		wanted = instance.Literal(cmp.Or(t.recalled["binlog_checksum"], "CRC32"))
	}
	err := t.set("SET @master_binlog_checksum = " + wanted + ", @source_binlog_checksum = " + wanted)
	if wire.IsCode(err, wire.ErUnknownSystemVariable) {
		return binlog.ChecksumNone, nil // MySQL 5.5
	}
	if err != nil {
		return 0, err
	}
	sum, _, err := t.value("SELECT @source_binlog_checksum")
	if err != nil {
		return 0, err
	}
	switch strings.ToUpper(sum) {
	case "NONE":
		return binlog.ChecksumNone, nil
	case "CRC32":
		return binlog.ChecksumCRC32, nil
	}
	return 0, fmt.Errorf("the source has an unknown binlog_checksum %q", printable(sum))
}

// register registers kingbus as a replica.
func (t *talk) register(id stream.Identity) error {
	uuid, err := gtid.ParseUUID(id.ServerUUID)
	if err != nil {
		return fmt.Errorf("identity of the cluster: %w", err)
	}
	if err := t.set(fmt.Sprintf("SET @slave_uuid = '%s', @replica_uuid = '%s'", uuid, uuid)); err != nil {
		return err
	}
	if t.recalled != nil { // see asker.completeTakeover
		return nil
	}
	_, err = t.c.Do(t.ctx, registration(id.ServerID, t.cfg.ReportHost, t.cfg.ReportPort))
	if wire.IsCode(err, wire.ErAccessDenied, wire.ErSpecificAccessDenied) {
		return &Problem{
			Kind:   KindPrivilege,
			Reason: "the account may not replicate: it lacks REPLICATION SLAVE",
			Action: t.cfg.grants(),
			Err:    err,
		}
	}
	if err != nil {
		return fmt.Errorf("register as a replica: %w", err)
	}
	return nil
}

// IsCertificate reports whether a login failed because of the source's certificate.
func IsCertificate(err error) bool {
	var (
		verify    *tls.CertificateVerificationError
		authority x509.UnknownAuthorityError
		hostname  x509.HostnameError
		invalid   x509.CertificateInvalidError
	)
	return errors.As(err, &verify) || errors.As(err, &authority) || errors.As(err, &hostname) ||
		errors.As(err, &invalid)
}
