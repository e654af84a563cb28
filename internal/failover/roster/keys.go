package roster

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
)

// The prefixes of the keys about one managed server. Its name follows. Record describes the values.
const (
	ServerPrefix      = formats.ServerPrefix
	FencePrefix       = "fence/"
	FormerPrefix      = "former/"
	ChannelPrefix     = "channel/"
	DelayPrefix       = "delay/"
	StartedPrefix     = "started/"
	UnverifiedPrefix  = formats.UnverifiedPrefix
	CrashedPrefix     = formats.CrashedPrefix
	InterruptedPrefix = "interrupted/"
	StoppingPrefix    = "stopping/"
	comparedPrefix    = "compared/"
	copyingPrefix     = "copying/"
)

// The keys about the source. Source describes the values.
const (
	GuaranteeKey = "guarantee"
	ShutdownKey  = "shutdown"
	EmergencyKey = "emergency"
	ChainKey     = "chain"
	EventsKey    = "events"
	SchedulerKey = "scheduler"
	HeardKey     = formats.HeardKey
	ValuesKey    = formats.SourceValuesKey
)

// The other keys. Roster describes the values. The number of a rewind follows rewindPrefix.
const (
	SwitchKey    = "switch"
	TermsKey     = "switch-terms"
	forcedKey    = "forced"
	attendedKey  = "attended"
	failoversKey = "failovers"
	PauseKey     = "failover-pause"
	acceptedKey  = "accepted"
	ShutOutKey   = "shut-out"
	NodesKey     = "replica-nodes"
	rewindPrefix = "rewind/"
)

// serverKeys has the decoder for each key about a server. These keys end with the removal of the server.
var serverKeys = map[string]func(*Record, []byte){
	ServerPrefix: func(r *Record, v []byte) {
		r.server, r.err = decodeServer(v)
		r.managed = true
	},
	FencePrefix:       func(r *Record, v []byte) { r.Unfenced = v != nil },
	FormerPrefix:      func(r *Record, v []byte) { r.isFormer = meta.Decode(v, &r.former) == nil },
	ChannelPrefix:     func(r *Record, v []byte) { r.OptionsErr = meta.Decode(v, &r.Options) },
	DelayPrefix:       func(r *Record, v []byte) { lenient(v, &r.Delay) },
	UnverifiedPrefix:  func(r *Record, v []byte) { lenient(v, &r.Unverified) },
	CrashedPrefix:     func(r *Record, v []byte) { r.Examined = json.Unmarshal(v, &r.Crashed) == nil },
	InterruptedPrefix: func(r *Record, v []byte) { r.Interrupted = v != nil },
	StoppingPrefix:    func(r *Record, v []byte) { lenient(v, &r.Stopping) },
	comparedPrefix:    func(r *Record, v []byte) { lenient(v, &r.compared) },
	copyingPrefix:     func(r *Record, v []byte) { lenient(v, &r.Copying) },
	StartedPrefix: func(r *Record, v []byte) {
		r.startLacks = new(string)
		if err := meta.Decode(v, r.startLacks); err != nil {
			*r.startLacks = err.Error()
		}
	},
}

// clusterKeys has the decoder for each other key, except those of the reasons.
var clusterKeys = map[string]func(*Roster, []byte){
	GuaranteeKey: func(r *Roster, v []byte) { r.Source.hasGuarantee = json.Unmarshal(v, &r.Source.guarantee) == nil },
	ShutdownKey:  func(r *Roster, v []byte) { r.Source.hasShutdown = json.Unmarshal(v, &r.Source.shutdown) == nil },
	EmergencyKey: func(r *Roster, v []byte) { r.Source.Emergency = v != nil },
	EventsKey:    func(r *Roster, v []byte) { r.Source.eventsErr = meta.Decode(v, &r.Source.events) },
	SchedulerKey: func(r *Roster, v []byte) { lenient(v, &r.Source.Scheduler) },
	HeardKey:     func(r *Roster, v []byte) { lenient(v, &r.Source.heard) },
	ValuesKey:    func(r *Roster, v []byte) { lenient(v, &r.Source.values) },
	ChainKey: func(r *Roster, v []byte) {
		if meta.Decode(v, &r.Source.Chain) != nil {
			r.Source.Chain = mysqlctl.Chain{}
		}
	},
	SwitchKey: func(r *Roster, v []byte) {
		if last, err := decodeSwitch(v); err != nil {
			r.lastErr = fmt.Errorf("the switch of the source in the settings of the cluster: %w", err)
		} else {
			r.last = &last
		}
	},
	TermsKey:                func(r *Roster, v []byte) { r.terms = v },
	forcedKey:               func(r *Roster, v []byte) { r.forced = v },
	attendedKey:             func(r *Roster, v []byte) { r.attended = v },
	failoversKey:            func(r *Roster, v []byte) { lenient(v, &r.failovers) },
	PauseKey:                func(r *Roster, v []byte) { lenient(v, &r.Pause) },
	acceptedKey:             func(r *Roster, v []byte) { lenient(v, &r.Accepted) },
	ShutOutKey:              func(r *Roster, v []byte) { lenient(v, &r.ShutOut) },
	NodesKey:                func(r *Roster, v []byte) { lenient(v, &r.Nodes) },
	formats.LacksKey:        func(r *Roster, v []byte) { lenient(v, &r.Lacks) },
	formats.CompareTimerKey: func(r *Roster, v []byte) { lenient(v, &r.compareTimer) },
	formats.SettlingKey:     func(r *Roster, v []byte) { lenient(v, &r.settling) },
	rewindPrefix: func(r *Roster, v []byte) {
		var w RewindRecord
		if err := meta.Decode(v, &w); err != nil {
			w.Error = "its record cannot be read: " + err.Error()
		}
		r.Rewinds = append(r.Rewinds, w)
	},
}

// lenient decodes a value whose unknown fields do not matter. A malformed value counts as missing.
func lenient(value []byte, into any) { _ = json.Unmarshal(value, into) }

// splitKey returns the entry of a key in the tables above, and what follows a prefix.
func splitKey(key string) (entry, rest string) {
	if i := strings.IndexByte(key, '/'); i >= 0 {
		return key[:i+1], key[i+1:]
	}
	return key, ""
}

// ForgetServers removes the managed servers from the values of a cluster's settings, with all that
// the cluster has recorded about them. A recovery calls it if the servers are lost. The accepted findings
// and the lists of the reasons stay, because they are about data.
func ForgetServers(values map[string]json.RawMessage) {
	maps.DeleteFunc(values, func(key string, _ json.RawMessage) bool {
		entry, _ := splitKey(key)
		return serverKeys[entry] != nil || clusterKeys[entry] != nil && entry != acceptedKey
	})
}
