package roster

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
)

// Source has what a failover depends on, so that it survives a restart of all nodes.
type Source struct {
	// Emergency is set from when a leader learns of an emergency, until kingbus protects the source again.
	Emergency bool
	// Chain is zero if its value is missing or unreadable. Then no source with a channel becomes writable after a
	// restart.
	Chain mysqlctl.Chain
	// Scheduler is nil unless the source is known to run scheduled events.
	Scheduler *Scheduler

	guarantee                 Guarantee
	shutdown                  Shutdown
	hasGuarantee, hasShutdown bool
	events                    map[string]bool
	eventsErr                 error
	heard                     Heard
	values                    SourceValues
}

// Guarantee is the value of GuaranteeKey: the source's verdict.Guarantee when a leader last had a
// link.
type Guarantee struct {
	UUID     string   `json:"uuid"`
	SemiSync bool     `json:"semi_sync"`
	Risks    []string `json:"risks,omitempty"`
	Bypasses []string `json:"bypasses,omitempty"`
	// Unread means that kingbus has not caught up since the source could last confirm commits without it.
	Unread bool `json:"lapsed,omitempty"`
}

// SourceValues is the value of formats.SourceValuesKey: the health.StoringVariables of a source when a leader last had
// a link. The stream has later changes only in memory.
type SourceValues struct {
	UUID   string            `json:"uuid"`
	Values map[string]string `json:"values"`
}

// MachineZone is the name of instance.State.MachineZone in SourceValues.Values.
const MachineZone = "machine_zone"

// Values returns the stored variables if they are those of the server with a server_uuid.
func (s *Source) Values(uuid string) map[string]string {
	if !strings.EqualFold(s.values.UUID, uuid) {
		return nil
	}
	return s.values.Values
}

// Scheduler is the value of SchedulerKey.
type Scheduler struct {
	// Starts is the UUID of the source if kingbus starts its event scheduler after each restart.
	Starts string `json:"starts,omitempty"`
}

// Shutdown is the value of ShutdownKey. It exists from a shutdown of the source until kingbus has
// caught up with it after its start.
type Shutdown struct {
	UUID string `json:"uuid"`
	// ID is random. So the leader does not remove a later shutdown than the one it has examined.
	ID string `json:"id"`
	// Read means that kingbus has read the binlog to its end.
	Read bool `json:"read,omitempty"`
}

// Guarantee returns the stored guarantee, and whether it is that of the server with a server_uuid.
func (s *Source) Guarantee(uuid string) (Guarantee, bool) {
	g := s.guarantee
	g.Risks, g.Bypasses = slices.Clip(g.Risks), slices.Clip(g.Bypasses) // callers append to them
	return g, s.hasGuarantee && strings.EqualFold(g.UUID, uuid)
}

// Strict reports whether the stored guarantee has no bypass. A new source inherits the guarantee of the old
// one until the leader has stored its own.
func (s *Source) Strict() bool {
	return s.hasGuarantee && s.guarantee.SemiSync && len(s.guarantee.Bypasses) == 0
}

// Shutdown returns the stored shutdown, and whether it is that of the server with a server_uuid.
func (s *Source) Shutdown(uuid string) (Shutdown, bool) {
	return s.shutdown, s.hasShutdown && strings.EqualFold(s.shutdown.UUID, uuid)
}

// Events returns the scheduled events like mysqlctl.Conn.Events. It returns nil until a leader has asked for them.
func (s *Source) Events() (map[string]bool, error) {
	if s.eventsErr != nil {
		return nil, fmt.Errorf("the events of the source in the settings of the cluster: %w", s.eventsErr)
	}
	return s.events, nil
}

// HasEvents reports whether the source is known to have an enabled event.
func (s *Source) HasEvents() bool {
	return slices.Contains(slices.Collect(maps.Values(s.events)), true)
}

// StoreEmergency records an emergency. The value is random, so that the leader does not remove a later emergency
// than the one it has examined. The emergency may have been behind a cut, at a source that is replaced by now.
func (s *Store) StoreEmergency(ctx context.Context) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		change := Change{EmergencyKey: meta.Encode(rand.Text())}
		for name := range now.records {
			if f, _ := now.Former(name); f.OnlyUnseen() {
				f.AddDoubt(DoubtEmergency, InEmergency)
				change[FormerPrefix+name] = meta.Encode(f)
			}
		}
		return change, nil
	})
}
