package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/history"
)

// State is what a cluster knows about its binlog beyond the bytes of the files. It has no secrets,
// and is never encrypted. The leader stores it after each change, and regularly as its lease.
type State struct {
	Version int `json:"version"` // of this object: 1
	// Generation is that of the writer.
	Generation int `json:"generation"`
	// Owner is a copy of its object in cluster/.
	Owner Owner `json:"owner,omitzero"`
	// File is the cluster's current binlog file, and Source is the server that writes it. The archive
	// may not have File yet. It may also have later files, which the State says nothing about.
	File   string `json:"file,omitempty"`
	Source Source `json:"source"`
	// Variables are those of the source that say how to read its binlog, and kingbus's notes about the source.
	Variables map[string]string `json:"variables,omitempty"`
	// ClockAhead is stream.Source.ClockAhead. It is stored from data format 9 on.
	ClockAhead int64 `json:"clock_ahead,omitempty"`
	// SourceNames reports that the files up to File have the names and positions of that source.
	SourceNames bool `json:"source_names"`
	// Unlogged is File.Unlogged for the files whose manifests do not say it, such as open ones.
	Unlogged gtid.Set `json:"unlogged_gtids"`
	// Imported has the GTIDs that the source has imported since the cluster began: see stream.Import.
	Imported gtid.Set `json:"imported_gtids"`
	// Retention is the one that applies to the archive.
	Retention Retention `json:"retention,omitzero"`
	// BackupOverdue is the age at which backups and tests are overdue.
	BackupOverdue time.Duration `json:"backup_overdue,omitempty"`
	// Settings are those settings of the cluster that describe the binlog, by their keys.
	Settings map[string]json.RawMessage `json:"settings,omitempty"`
	// Format is the data format of the cluster. 0.4.0 writes neither this field nor the following ones.
	Format uint16 `json:"format,omitempty"`
	// Oldest is the oldest file that retention keeps until the next State.
	Oldest string `json:"oldest,omitempty"`
	// Ends are the archived ends of the last whole file, and of the open files after it.
	Ends []binlog.Position `json:"ends,omitempty"`
	// Complete is a time by the source's clock. The binlog up to Ends has all that was committed before it.
	Complete time.Time `json:"complete,omitzero"`
	// Final means that the binlog ends on purpose at Ends, because the servers have left kingbus.
	Final bool `json:"final,omitempty"`
	// Copy is the object in histories/ with the same histories and imports, if there are any.
	Copy string `json:"copy,omitempty"`
	// Servers are the managed servers and the source. They are stored from data format 12 on.
	Servers []Server `json:"servers,omitempty"`
	// Nodes has the peer addresses of the nodes, by name. They are stored from data format 12 on.
	Nodes map[string]string `json:"nodes,omitempty"`
}

// Server says how a MySQL server of the cluster proves who it is. It has no secrets.
type Server struct {
	// Name is "" for a source that is not managed.
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
	// Key and NextKey are the fingerprints of the public keys that the server may show.
	Key     string `json:"key,omitempty"`
	NextKey string `json:"next_key,omitempty"`
	// CA has the certificates (PEM) that may sign any other key. With VerifyHost, the certificate must also be
	// issued for the host in Address.
	CA         string `json:"ca,omitempty"`
	VerifyHost bool   `json:"verify_host,omitempty"`
}

// Histories returns the histories of the binlog.
func (s State) Histories() (history.List, error) { return history.Parse(s.Settings[history.Key]) }

// Before returns all GTIDs that the cluster had before a file. An open file must come from Examine.
// Use the zero State if the archive has none.
func (s State) Before(f File) gtid.Set {
	before := f.Previous.Unpack()
	before.AddSet(f.Unlogged.Unpack())
	before.AddSet(s.Unlogged)
	return before
}

// ErrNoState is returned for an archive into which only releases before 0.4.0 have written.
var ErrNoState = errors.New("no kingbus 0.4.0 or later has written into the archive")

// stateReads is how often State lists the objects, if the leader replaces the newest one meanwhile.
const stateReads = 3

// State returns the newest State. Errors: ErrNoState, *DamagedError.
func (a *Archive) State(ctx context.Context) (State, error) {
	for try := 1; ; try++ {
		all, err := a.states(ctx, stateFolder, math.MaxInt)
		if err != nil {
			return State{}, err
		}
		if len(all) == 0 {
			return State{}, ErrNoState
		}
		var s State
		err = a.readJSON(ctx, all[len(all)-1], maxDescription, &s)
		if err == nil {
			return s, nil
		}
		if !errors.Is(err, store.ErrNotFound) || try == stateReads {
			return State{}, err
		}
	}
}

// states returns the first objects with a State in a directory, oldest first.
func (a *Archive) states(ctx context.Context, folder string, most int) (names []string, err error) {
	for o, err := range a.Store.List(ctx, folder, "") {
		if err != nil {
			return nil, fmt.Errorf("list the archive's states: %w", ofStore(err))
		}
		if strings.HasSuffix(o.Name, ".json") {
			names = append(names, o.Name)
		}
		if len(names) == most {
			break
		}
	}
	return names, nil
}

// Receipt is the leader's reply to a request for an upload.
type Receipt struct {
	// ClusterID and Generation are those of the Owner as which the leader writes.
	ClusterID  uint64 `json:"cluster_id,string"`
	Generation int    `json:"generation"`
	// End is a position up to which the archive has all binlog that the cluster had at the request.
	End binlog.Position `json:"end"`
	// Unconfirmed says why the source may have confirmed further commits by then. It is missing if it has not.
	Unconfirmed string `json:"unconfirmed,omitempty"`
}
