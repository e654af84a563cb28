// Package instance reads the state of a MySQL or MariaDB server. It changes nothing, and judges nothing.
//
// A State has parts. Each part is known, hidden or not requested, and a hidden part never means "none".
// No function reads everything, because some parts can wait for a commit or need disk space.
package instance

import (
	"context"
	"fmt"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// Part is a set of parts of a State.
type Part uint32

// The parts. Role and GTIDs neither wait for a commit nor need disk space.
const (
	// Role has the identity of the server, read_only and semi-sync. Read includes it with most parts.
	Role Part = 1 << iota
	// Settings are all global variables.
	Settings
	GTIDs
	// Channels can wait while another session stops replication.
	Channels
	// Applier is the lock for which a lagging applier waits, and Unacknowledged. It needs Role and Channels.
	Applier
	// Options completes Channel.Options for the default channel. It needs Channels.
	Options
	// Privileges, Password, Accounts and Definers can wait for the commit of an account statement.
	Privileges
	Password
	// Plugins needs disk space. Without it, the part is hidden, and DiskFull is set.
	Plugins
	// Accounts needs Plugins.
	Accounts
	// Definers needs Settings and Applier.
	Definers
	// Start is how the server would start. It needs Settings.
	Start
	// Group is the place in a Galera cluster or a group. It needs Settings.
	Group
	// Binlog is whether the server writes and reads its binlog. It can wait for a commit.
	Binlog
	// Uptime shows whether the server has restarted.
	Uptime
	// BinlogFilter can wait for a commit. It changes only at a restart.
	BinlogFilter
	// Tables are those that CLONE would not copy. It needs Privileges, and takes long with many tables.
	Tables
	// Files are the tablespaces and the plugins on which a backup depends. It needs Settings and Privileges, and
	// takes long with many tables.
	Files
	// Detached is whether a transaction without a session has changed rows, as a prepared XA transaction has.
	Detached
	// Locks is what keeps a replica from becoming the source. It can miss a lock for which no applier waits.
	// It needs Channels.
	Locks
	// LockTrial finds such a lock of a backup, which then takes a second. It needs Locks and Settings.
	LockTrial
	// Sessions are the connections of clients. It needs Privileges.
	Sessions
	// Users are all accounts with their grants. It waits a second for the commit of an account statement. It needs
	// Role, and takes long with many accounts: see LastUsers.
	Users
	// Clients are the users that connect from other machines. It includes Sessions, and needs Users and Uptime.
	Clients
	// Schema has the tables, keys and events that a rejoin after a crash depends on. It needs Settings and Privileges,
	// and takes long with many tables.
	Schema
	// Keyless are the largest tables without a key. It needs the same, and takes longer.
	Keyless
	// Installed is the Inventory. It needs Settings, and waits a second for a lock.
	Installed
	// Handshake adds sysvar.Handshake to the variables. It needs Settings and Privileges, and another login.
	Handshake
	// Zone is the time zone of the machine.
	Zone
)

// State is what a server has shown to one account. A field is valid only if its part is known.
type State struct {
	// Role and Settings. Variables has lower-case names. For the UUID of a MariaDB, see MariaUUID.
	Variables          map[string]string
	UUID, Version      string
	ReadOnly, SemiSync bool

	// GTIDs. Applied is the gtid_slave_pos of a MariaDB.
	Executed gtid.Set
	Applied  gtid.Position
	ServerID uint32

	// Channels and Applier. Channel is the default one, or nil. Replicating means that both its threads run.
	Channel     Channel
	Others      []Channel
	Replicating bool
	ApplierLock string
	// Unacknowledged means that the commits of a MySQL replica wait for semi-sync replicas, and that it has too few.
	Unacknowledged bool

	// Locks and LockTrial.
	Block    Block
	activity activity

	// Privileges and Password. Account is quoted for SQL. PasswordDays is 0 if its password never expires.
	Account      string
	Grants       Grants
	PasswordDays int
	// Quota is the max_user_connections of the account, or 0. It belongs to Password.
	Quota int

	// Plugins and Accounts. Logins are the active authentication plugins. Stranded has the accounts of each
	// other plugin. Writers are the accounts that can write to a read-only MariaDB.
	Logins   []string
	DiskFull bool
	Stranded map[string][]string
	Writers  []string
	// Definers has the server's refusal for each definer whose events Account may not enable.
	Definers map[string]string

	Start       Startup
	Member      Member
	BinlogError error
	Uptime      time.Duration
	Filter      Filter
	// Uncloned are the first tables whose rows CLONE would not copy.
	Uncloned    []string
	HasDetached bool

	Schema  SchemaTraits
	Keyless []TableSize

	// Files.
	Storage   Storage
	Libraries Libraries

	// Sessions has neither replicas nor OwnSession, which is the connection that has read the state.
	Sessions   []Origin
	OwnSession Origin

	Users   UserTable
	Clients []Client

	Inventory Inventory

	// MachineZone has the ZoneOffsets of the machine, or is "" if they are unknown.
	MachineZone string

	// Known are the known parts.
	Known  Part
	hidden map[Part]string
}

// Knows reports whether all of some parts are known.
func (s State) Knows(p Part) bool { return s.Known&p == p }

// Hidden reports whether a part was requested, and could not be read. grant is what the account lacks, such
// as "PROCESS ON *.*". It is "" for another cause, such as a time limit.
func (s State) Hidden(p Part) (grant string, hidden bool) {
	grant, hidden = s.hidden[p]
	return grant, hidden
}

// Hide marks a part as hidden.
func (s *State) Hide(p Part, grant string) {
	if s.hidden == nil {
		s.hidden = map[Part]string{}
	}
	s.Known &^= p
	s.hidden[p] = grant
}

// readers are in the order of the queries. Role comes before GTIDs, so a read-only server shows its
// final set. Channels come after them.
var readers = []struct {
	part Part
	read func(*State, context.Context, Conn) error
}{
	{GTIDs, (*State).readGTIDs}, {Channels, (*State).readChannels}, {Applier, (*State).readApplier},
	{Options, (*State).readOptions}, {Locks, (*State).readLocks}, {LockTrial, (*State).tryLock},
	{Privileges, (*State).readPrivileges}, {Password, (*State).readPassword}, {Plugins, (*State).readPlugins},
	{Accounts, (*State).readAccounts}, {Definers, (*State).readDefiners}, {Start, (*State).readStart},
	{Group, (*State).readGroup}, {Binlog, (*State).readBinlog}, {Uptime, (*State).readUptime},
	{Files, (*State).readFiles},
	{BinlogFilter, (*State).readFilter}, {Tables, (*State).readTables}, {Detached, (*State).readDetached},
	{Sessions, (*State).readSessions}, {Users, (*State).readUsers}, {Clients, (*State).readClients},
	{Schema, (*State).readSchema}, {Keyless, (*State).readKeyless}, {Installed, (*State).readInstalled},
	{Handshake, (*State).readHandshake}, {Zone, (*State).readZone},
}

// optional are the parts that any error of the server only hides. A failover works without them.
const optional = Applier | Password | Accounts | Definers | BinlogFilter | Tables | Detached | Locks | LockTrial |
	Users | Clients | Schema | Keyless | Installed | Zone

// erTableFull is the error of a MySQL that cannot create a temporary table on its disk.
const erTableFull = 1114

// Read reads some parts of a server's state. It works with any account: the state says what is hidden.
func Read(ctx context.Context, c Conn, parts Part) (s State, err error) {
	if parts&^(GTIDs|Channels|Options|Privileges|Sessions) != 0 {
		if s, err = readVariables(ctx, c, parts&Settings != 0); err != nil {
			return s, fmt.Errorf("ask the server for its state: %w", err)
		}
	}
	err = s.Add(ctx, c, parts)
	return s, err
}

// Need is Read for a step that cannot go on without a part. It returns an error if one is hidden.
func Need(ctx context.Context, c Conn, parts Part) (State, error) {
	s, err := Read(ctx, c, parts)
	for _, r := range readers {
		if grant, hidden := s.Hidden(r.part); hidden && err == nil {
			err = deniedError(grant)
		}
	}
	return s, err
}

// Add reads more parts, or reads them again. It does not read Role and Settings.
func (s *State) Add(ctx context.Context, c Conn, parts Part) error {
	for _, r := range readers {
		if parts&r.part == 0 {
			continue
		}
		s.Known |= r.part
		delete(s.hidden, r.part)
		switch err := r.read(s, ctx, c); {
		case Denied(err):
			s.Hide(r.part, grantFor(r.part, c.MariaDB()))
		case wire.IsCode(err, erTableFull) && r.part&(optional|Plugins|Files) != 0:
			s.DiskFull = true
			s.Hide(r.part, "")
		case err != nil && wire.Alive(err) && r.part&optional != 0:
			s.Hide(r.part, "")
		case err != nil:
			s.Hide(r.part, "")
			return fmt.Errorf("ask the server for its state: %w", err)
		}
	}
	return nil
}

// grantFor returns the privilege that a part needs.
func grantFor(p Part, maria bool) string {
	switch {
	case p == Users && maria:
		return "SELECT ON mysql.*"
	case p == Accounts || p == Password || p == Users:
		return "SELECT ON mysql.user"
	case p == Options:
		return "SELECT ON " + ApplierOptions + " and " + ConnectionOptions
	case p == Group:
		return "SELECT ON " + groupMembers
	case p == Detached || p == Locks || p == Sessions || p == Clients:
		return "PROCESS ON *.*"
	case p == Files:
		return "PROCESS ON *.*"
	case p == Tables || p == Schema || p == Keyless:
		return "REFERENCES ON *.*"
	case maria:
		return "BINLOG MONITOR, SLAVE MONITOR ON *.*"
	}
	return "REPLICATION CLIENT ON *.*"
}
