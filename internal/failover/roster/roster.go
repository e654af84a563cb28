package roster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
)

// Roster is what one revision of the settings says about the managed servers. Do not change it.
type Roster struct {
	meta.Settings
	Source Source
	// Accepted are the findings that operators have accepted.
	Accepted health.Accepted
	// ShutOut lets a failover decide without reading accounts. It is nil while all servers have the accounts.
	ShutOut ShutOut
	// Lacks let the findings of a replica outlast its promotion: see health.LeftBehind.
	Lacks []health.Lack
	// Nodes are the addresses that the lists of the replicas may have, with the newest last.
	Nodes []mysqlctl.Node
	// Rewinds are sorted, with the oldest first.
	Rewinds []RewindRecord
	Pause   Pause
	// Wrong has all reasons why servers may have wrong rows.
	Wrong distrust.Table

	records    map[string]Record // by the name of the server
	servers    []mysqlctl.Server
	serversErr error
	distrusted map[string]any // the list of each reason, by its key

	last    *Switch
	lastErr error
	// terms has what storedSwitch has no fields for, and forced names the last switch with Switch.Force. An older
	// leader ignores both, and refuses as before.
	terms  json.RawMessage
	forced switchID
	// attended names the automatic failover after which an operator has rejoined a server.
	attended  switchID
	failovers storedFailovers

	compareTimer compareTimer
	settling     settling
}

// Record is what the cluster has recorded under the name of a server.
type Record struct {
	// Unfenced means that the server must become read-only once it answers.
	Unfenced bool
	// Interrupted means that a failed promotion may have stopped its replication, or may still do so.
	Interrupted bool
	Stopping    Stopping
	// Options are those of its channel, which a promotion removes. The leader stores them beforehand, so that no
	// commit waits for this. OptionsErr is why they cannot be read.
	Options    []string
	OptionsErr error
	// Delay is that of a replica during its rebuild. A copy has the channel of its donor.
	Delay time.Duration
	// Unverified is why the last copy to the server may be incomplete, or "".
	Unverified string
	// Crashed names the tables without transactions that it had at its crash as the source. Examined stays when an
	// operator has accepted that.
	Crashed  string
	Examined bool
	// Copying is zero unless a rebuild has begun.
	Copying Copying

	server   mysqlctl.Server
	managed  bool
	err      error
	former   Former
	isFormer bool
	compared Comparison
	// startLacks is what the configuration of a MariaDB lacks. It is nil until the leader has checked that.
	startLacks *string
}

// switchID is the encoded ID of a switch.
type switchID []byte

func (id switchID) is(s *Switch) bool { return bytes.Equal(id, meta.Encode(s.ID)) }

// Read decodes a revision of the settings. Store.Now does that only once for each revision.
func Read(settings meta.Settings) *Roster {
	r := &Roster{Settings: settings, records: map[string]Record{}, distrusted: map[string]any{}}
	r.Wrong = distrust.Read(settings.Values)
	for _, x := range reasons {
		x.read(r)
	}
	serverSettings.read(r)
	for key, value := range settings.Values {
		entry, name := splitKey(key)
		if decode := serverKeys[entry]; decode != nil {
			record := r.records[name]
			decode(&record, value)
			r.records[name] = record
		} else if decode := clusterKeys[entry]; decode != nil {
			decode(r, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.records)) {
		record := r.records[name]
		if record.err != nil {
			r.servers = nil
			r.serversErr = fmt.Errorf("the server %s in the settings of the cluster: %w", name, record.err)
			break
		}
		if record.managed {
			r.servers = append(r.servers, record.server)
		}
	}
	slices.SortFunc(r.Rewinds, func(a, b RewindRecord) int { return cmp.Compare(a.ID, b.ID) })
	if r.last != nil {
		r.last.Force = r.forced.is(r.last)
		r.last.ReadTerms(r.terms)
	}
	return r
}

// Same reports whether a key has the same value in another revision.
func (r *Roster) Same(other *Roster, key string) bool {
	return bytes.Equal(r.Values[key], other.Values[key])
}

// Servers returns the managed servers, sorted by name.
func (r *Roster) Servers() ([]mysqlctl.Server, error) { return r.Managed(), r.serversErr }

// Managed is Servers for background work. It returns none after an error, which the leader logs.
func (r *Roster) Managed() []mysqlctl.Server { return slices.Clone(r.servers) }

// Server returns the managed server with a name.
func (r *Roster) Server(name string) (mysqlctl.Server, error) {
	switch {
	case r.serversErr != nil:
		return mysqlctl.Server{}, r.serversErr
	case !r.Manages(name):
		return mysqlctl.Server{}, fmt.Errorf("%.80q: %w", name, ErrNoServer)
	}
	return r.records[name].server, nil
}

// Manages reports whether a managed server has a name.
func (r *Roster) Manages(name string) bool { return r.records[name].managed }

// Of returns the record of a server. It is zero for an unknown name.
func (r *Roster) Of(name string) Record { return r.records[name] }

// Former returns the record of a server that kingbus has left without a role.
func (r *Roster) Former(name string) (_ Former, found bool) {
	return r.records[name].former, r.records[name].isFormer
}

// Unfenced returns the names of the servers that must become read-only once they answer.
func (r *Roster) Unfenced() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.records)),
		func(name string) bool { return !r.Of(name).Unfenced })
}

// Unguarded returns why a server could accept writes when it starts again, or "".
func (r *Roster) Unguarded(s mysqlctl.Server) string {
	switch lacks := r.Of(s.Name).startLacks; {
	case s.Unguarded != "":
		return s.Unguarded
	case lacks != nil:
		return *lacks
	case s.Maria():
		return "kingbus has not checked its configuration since it was added: if this lasts, restart it once"
	}
	return ""
}

// Switch returns a copy of the current or last switch, or nil if there was none.
func (r *Roster) Switch() (*Switch, error) { return r.Last(), r.lastErr }

// Last is Switch for background work. It returns nil after an error, which the leader logs.
func (r *Roster) Last() *Switch {
	if r.last == nil {
		return nil
	}
	return new(*r.last)
}

// Switching reports whether a switch is known to be in progress.
func (r *Roster) Switching() bool { return r.last != nil && !r.last.Ended() }

// Idle returns nil if no switch is in progress. It returns ErrBusy during a switch.
func (r *Roster) Idle() error {
	if r.Switching() {
		return ErrBusy
	}
	return r.lastErr
}

// ShutOut has the result of health.Case.ShutOut by the name of the server.
type ShutOut map[string][]health.Application

// EncodeLacks returns the value of formats.LacksKey, which is missing while there are none.
func EncodeLacks(all []health.Lack) json.RawMessage {
	if len(all) == 0 {
		return nil
	}
	return meta.Encode(all)
}
