// Package slot manages slots. A slot is a named consumer of the binlog. While the consumer is away,
// retention keeps the binlog that it still needs.
//
// A slot belongs to the clients that log in with its account, and, if it has a server id, only to
// those with this id. It keeps the file that its consumer may request next, and all later files. A
// client can receive events and crash before it has stored its position. So the slot does not
// follow the events that were sent: see Readers. If the consumer stays away for longer than the
// limits of the slot allow, the slot is lost: retention ignores it.
//
// Slots are settings of the cluster. Every node observes its own clients (Readers), and reports
// them to the other nodes. The leader writes the new position of a slot to the log, at most once a
// minute (Store.Review).
package slot

import (
	"errors"
	"fmt"
	"math"
	"time"

	"kingbus/internal/base/input"
)

// Default limits of a slot.
const (
	DefaultMaxBytes = 100 << 30
	DefaultMaxAge   = 30 * 24 * time.Hour
)

// Slot is a named consumer.
type Slot struct {
	Name string `json:"name"`
	// User is the account of the consumer. ServerID is its server id; 0 means any id.
	User     string `json:"user"`
	ServerID uint32 `json:"server_id,omitempty"`
	// File is the oldest binlog file that the consumer may still request.
	File string `json:"file"`
	// Moved is the time of the last change of File or Lost, by kingbus's clock.
	Moved time.Time `json:"moved"`
	// MaxBytes and MaxSeconds limit the binlog that the slot holds back from retention while its
	// consumer is down. They apply to the size of the files, and to the time since the oldest file
	// ended.
	MaxBytes   uint64 `json:"max_bytes"`
	MaxSeconds uint64 `json:"max_seconds"`
	// Lost is the reason why retention ignores the slot. It is empty if the slot is in use.
	Lost string `json:"lost,omitempty"`
}

// Matches reports whether a client is the consumer of the slot. Clients with the server id 0 read the
// binlog once, and cannot follow it. mysqlbinlog is one of them.
func (s Slot) Matches(user string, serverID uint32) bool {
	return s.User == user && serverID != 0 && (s.ServerID == 0 || s.ServerID == serverID)
}

var (
	// ErrNoSlot is returned for a slot that does not exist.
	ErrNoSlot = errors.New("there is no such slot")
	// ErrExists is returned by Create if a slot with this name exists.
	ErrExists = errors.New("a slot with this name exists already")
)

// ValueError is returned if an option of a slot has an invalid value.
type ValueError struct{ text string }

func (e *ValueError) Error() string { return e.text }

var names = input.Pattern(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$`)

// check sets default values, and returns an error for invalid ones.
func (s *Slot) check() error {
	if !names().MatchString(s.Name) {
		return &ValueError{fmt.Sprintf("%.64q cannot be the name of a slot: use up to 64 letters, digits, _, - and .",
			s.Name)}
	}
	if s.User == "" || len(s.User) > 32*4 {
		return &ValueError{"a slot needs the account of its consumer; `kingbus user list` shows the accounts"}
	}
	if s.MaxBytes == 0 {
		s.MaxBytes = DefaultMaxBytes
	}
	if s.MaxSeconds == 0 {
		s.MaxSeconds = uint64(DefaultMaxAge / time.Second)
	}
	s.MaxSeconds = min(s.MaxSeconds, math.MaxInt64/uint64(time.Second)) // the longest time.Duration
	return nil
}
