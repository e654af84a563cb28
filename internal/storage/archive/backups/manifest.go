package backups

import (
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
)

// The names of the objects.
const (
	folder       = "backups/"
	manifestName = "manifest.json"
	detailsName  = "details.json"
	resultPrefix = "test-"
	holdPrefix   = "hold-"
	pinPrefix    = "pin-"
	unpinPrefix  = "unpin-"
	claimPrefix  = "claim-"
	triedPrefix  = "tried-"
	cancelName   = "cancelled"
)

// version is that of all JSON objects.
const version = 1

// Limits in bytes. A manifest needs 150 bytes for each piece.
const (
	maxManifest = 8 << 20
	maxDetails  = 128 << 20
	maxResult   = 64 << 10
	maxSize     = 1 << 50
)

// Manifest describes a backup. It is not encrypted.
type Manifest struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
	// Began is before the copy, and Ended after the upload, by the clock of the backup's machine.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`

	// GTIDs are exactly the transactions in the backup. They are those of a History, from 1 on.
	GTIDs   gtid.Set `json:"gtids"`
	History int      `json:"history"`
	// Position is where a replay begins in the binlog of kingbus.
	Position binlog.Position `json:"position"`
	// Committed is the commit time of its last transaction. The backup restores the moments after it.
	Committed time.Time `json:"committed"`
	// Next is the commit time of the first transaction that it lacks, if the archive had one after the copy.
	Next   time.Time `json:"next,omitzero"`
	Server Server    `json:"server"`
	// TimeZone is that of all servers that could be asked, as its offsets in January and July: +01:00/+02:00.
	TimeZone string `json:"time_zone,omitempty"`
	// Method is how the copy was made.
	Method string `json:"method"`
	// Options are the server's variables without which the directory does not start. Pass only known
	// names to a server.
	Options map[string]string `json:"options,omitempty"`
	// Plugins has the library of each plugin that the server's data or statements can need, by its name.
	Plugins map[string]string `json:"plugins,omitempty"`
	// Keyring is the file of the directory that has the keys of its encrypted data, or "" without such data.
	Keyring string `json:"keyring,omitempty"`
	// Pages is the number of InnoDB pages that were verified. It is 0 before version 0.6.0.
	Pages uint64 `json:"pages,omitempty"`
	// Doubt is why its server may not have had the rows of its GTIDs. It is usually "".
	Doubt string `json:"doubt,omitempty"`
	// Recorded means that Doubt only repeats the table of reasons, which also names the tables.
	Recorded bool `json:"recorded,omitempty"`

	// Size is that of all files in bytes. Files also counts the directories.
	Size   uint64 `json:"size"`
	Files  int    `json:"files"`
	Tables int    `json:"tables"`
	// Keys are the ids of the keys that can read the backup. Without any, it is not encrypted.
	Keys    []string `json:"keys,omitempty"`
	Pieces  []Object `json:"pieces"`
	Details Object   `json:"details"`
}

// Server is the server of a backup.
type Server struct {
	// Name says where the copy came from.
	Name string `json:"name"`
	// UUID identifies the copied server. It is missing before version 0.8.0, and if it is unknown.
	UUID string `json:"uuid,omitempty"`
	// Version is that of the server that has shut the directory down.
	Version string `json:"version"`
	// Role is missing before data format 11, and for a copy that the operator has made.
	Role Role `json:"role,omitempty"`
}

// Role is what a server was to the cluster when it was copied.
type Role string

// The roles.
const (
	RoleSource  Role = "source"
	RoleReplica Role = "replica"
	// RoleForeign: nothing showed that it belongs to the cluster. It may be a staging server.
	RoleForeign Role = "foreign"
)

// Foreign reports whether the backup is of a server with RoleForeign.
func (m Manifest) Foreign() bool { return m.Server.Role == RoleForeign }

// Maria reports whether the server is a MariaDB.
func (s Server) Maria() bool { return strings.Contains(s.Version, "MariaDB") }

// Object is an object in the directory of a backup, as it is stored.
type Object struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Details is the part of a backup's description that is encrypted.
type Details struct {
	Version int `json:"version"`
	// Checksums has an opaque text for each table, by its quoted name.
	Checksums map[string]string `json:"checksums"`
	// Variables are those that were changed at the copied server, or that affect statements. Defaults are the other
	// ones that a check compares. Neither has the value of a secret.
	Variables map[string]string `json:"variables,omitempty"`
	Defaults  map[string]string `json:"defaults,omitempty"`
	// Events says whether the source had enabled each scheduled event. Only the copy of a replica needs that.
	Events map[string]bool `json:"events,omitempty"`
}

// Withheld takes the place of a secret in Details, so that a restore can say that a value is missing.
const Withheld = "(a secret, which backups do not keep)"

// Current returns the last time at which the backup's data are known to have been those of the source. That is long
// before the copy for a stalled replica, and long after the last commit for an idle source.
func (m Manifest) Current() time.Time {
	if !m.Next.IsZero() && m.Next.Before(m.Began) {
		return m.Next
	}
	return m.Began
}

// Stored returns the size of the backup in the store, in bytes.
func (m Manifest) Stored() (size uint64) {
	for _, o := range m.objects() {
		size += uint64(o.Size)
	}
	return size
}

func (m Manifest) objects() []Object { return append(slices.Clip(m.Pieces), m.Details) }

func (m Manifest) opensWith(keys []string) bool {
	return len(m.Keys) == 0 || archive.ShareKey(m.Keys, keys)
}

// suffix returns the end of the names of the pieces and the details.
func (m Manifest) suffix() string {
	if len(m.Keys) > 0 {
		return ".age"
	}
	return ""
}

// pieceName returns the name of Pieces[i]. The names sort in the order of the pieces.
func (m Manifest) pieceName(i int) string { return fmt.Sprintf("%06d.tar.zst%s", i+1, m.suffix()) }

func objectName(id, name string) string { return folder + id + "/" + name }

var (
	validID  = regexp.MustCompile(`^[0-9]{8}T[0-9]{6}Z-[a-z0-9]{6}$`)
	validKey = regexp.MustCompile(`^[a-z0-9]{8}$`)
)

// idTime is the layout of the time with which an id begins.
const idTime = "20060102T150405Z-"

// newID returns a name that no other writer uses. The names sort by time.
func newID(at time.Time) string {
	return at.UTC().Format(idTime) + strings.ToLower(rand.Text()[:6])
}

// checkPlace verifies the fields that place a backup in the binlog.
func (m Manifest) checkPlace() error {
	if m.History < 1 || m.Committed.IsZero() {
		return errors.New("it has no history or no commit time")
	}
	return binlog.ValidName(m.Position.File)
}

// check verifies what everything else relies on.
func (m Manifest) check(id string) error {
	switch {
	case m.ID != id:
		return fmt.Errorf("it describes the backup %.40q", m.ID)
	case len(m.Pieces) == 0 || m.Size > maxSize || m.Files < 0 || m.Tables < 0:
		return errors.New("impossible size")
	case slices.ContainsFunc(m.Keys, func(key string) bool { return !validKey.MatchString(key) }):
		return errors.New("impossible key")
	case m.Details.Name != detailsName+m.suffix() || m.Details.Size <= 0 || m.Details.Size > 2*maxDetails:
		return fmt.Errorf("its details would be %.40q, with %d bytes", m.Details.Name, m.Details.Size)
	}
	for i, p := range m.Pieces {
		if p.Name != m.pieceName(i) || p.Size <= 0 || p.Size > 2*pieceSize {
			return fmt.Errorf("its piece %d would be %.40q, with %d bytes", i+1, p.Name, p.Size)
		}
	}
	return m.checkPlace()
}
