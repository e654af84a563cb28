package roster

import (
	"encoding/json"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
)

// Switch and mysqlctl.Server are types of the HTTP API, and may get new fields at any time. The
// settings of the cluster hold the types below. A new field there needs a new data format: see
// package formats.

// storedSwitch is the value of SwitchKey. Switch describes the fields.
type storedSwitch struct {
	ID        uint64       `json:"id,string"`
	Failover  bool         `json:"failover,omitempty"`
	Automatic bool         `json:"automatic,omitempty"`
	Promoted  bool         `json:"promoted,omitempty"`
	LockOut   bool         `json:"lock_out,omitempty"`
	Older     bool         `json:"older,omitempty"`
	To        string       `json:"to"`
	From      string       `json:"from,omitempty"`
	Step      Step         `json:"step"`
	Executed  string       `json:"executed,omitempty"`
	SemiSync  bool         `json:"semi_sync,omitempty"`
	Started   time.Time    `json:"started"`
	Seconds   float64      `json:"seconds"`
	Error     string       `json:"error,omitempty"`
	Took      []storedStep `json:"took,omitempty"`

	AwaitsCopy bool `json:"awaits_copy,omitempty"`
}

type storedStep struct {
	Step    Step    `json:"step"`
	Seconds float64 `json:"seconds"`
}

// EncodeSwitch returns the value for SwitchKey.
func EncodeSwitch(s Switch) json.RawMessage {
	out := storedSwitch{
		ID: s.ID, Failover: s.Failover, Automatic: s.Automatic, Promoted: s.Promoted, LockOut: s.LockOut,
		Older: s.Older, To: s.To, From: s.From, Step: s.Step, Executed: s.Executed, SemiSync: s.SemiSync,
		Started: s.Started, Seconds: s.Seconds, Error: s.Error, AwaitsCopy: s.AwaitsCopy,
	}
	for _, took := range s.Took {
		out.Took = append(out.Took, storedStep(took))
	}
	return meta.Encode(out)
}

func decodeSwitch(value json.RawMessage) (Switch, error) {
	var s storedSwitch
	if err := meta.Decode(value, &s); err != nil {
		return Switch{}, err
	}
	out := Switch{
		ID: s.ID, Failover: s.Failover, Automatic: s.Automatic, Promoted: s.Promoted, LockOut: s.LockOut,
		Older: s.Older, To: s.To, From: s.From, Step: s.Step, Executed: s.Executed, SemiSync: s.SemiSync,
		Started: s.Started, Seconds: s.Seconds, Error: s.Error, AwaitsCopy: s.AwaitsCopy,
	}
	for _, took := range s.Took {
		out.Took = append(out.Took, StepTime(took))
	}
	return out, nil
}

// storedServer is the value of a key with ServerPrefix. mysqlctl.Server describes the fields.
type storedServer struct {
	Name      string `json:"name"`
	Host      string `json:"host"`
	Port      uint16 `json:"port"`
	User      string `json:"user"`
	Password  string `json:"password,omitempty"`
	CA        string `json:"ca,omitempty"`
	UUID      string `json:"uuid,omitempty"`
	Unguarded string `json:"unguarded,omitempty"`
	Priority  string `json:"priority,omitempty"`
}

func encodeServer(s mysqlctl.Server) json.RawMessage {
	return meta.Encode(storedServer{
		Name: s.Name, Host: s.Host, Port: s.Port, User: s.User, Password: s.Password, CA: s.CA, UUID: s.UUID,
		Unguarded: s.Unguarded, Priority: string(s.Priority),
	})
}

func decodeServer(value json.RawMessage) (mysqlctl.Server, error) {
	var s storedServer
	err := meta.Decode(value, &s)
	return mysqlctl.Server{
		Name: s.Name, Host: s.Host, Port: s.Port, User: s.User, Password: s.Password, CA: s.CA, UUID: s.UUID,
		Unguarded: s.Unguarded, Priority: mysqlctl.Priority(s.Priority),
	}, err
}
