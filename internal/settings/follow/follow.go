// Package follow manages the cluster's setting for the source: the server, the options of the
// connection, and whether replication is stopped. CHANGE REPLICATION SOURCE, START REPLICA and STOP
// REPLICA change this setting. It overrides the settings of each node.
package follow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// Key is the name of this setting in the settings of the cluster.
const Key = "source"

// Setting is the cluster's setting for the source. If a field is zero, the settings of each node
// apply.
type Setting struct {
	// Stopped means that no node follows the source.
	Stopped bool `json:"stopped,omitempty"`
	// Left means that the binlog ends on purpose, because the servers have left kingbus. It ends with Stopped.
	Left bool `json:"left,omitempty"`

	Host string `json:"host,omitempty"`
	Port uint16 `json:"port,omitempty"`
	User string `json:"user,omitempty"`
	// Password is stored in clear text, because the login needs it. MySQL does the same.
	Password  string        `json:"password,omitempty"`
	Heartbeat time.Duration `json:"heartbeat,omitempty"`
	// SSL and Verify are SOURCE_SSL and SOURCE_SSL_VERIFY_SERVER_CERT: "0", "1", or "" if the
	// statement had no such option. See TLSMode. CA, Cert and Key name files on each node.
	SSL    string `json:"ssl,omitempty"`
	Verify string `json:"verify,omitempty"`
	CA     string `json:"ca,omitempty"`
	Cert   string `json:"cert,omitempty"`
	Key    string `json:"key,omitempty"`
	// PublicKey asks the source for its RSA key if the connection has no TLS. NoPublicKey never
	// asks. If both are false, the node asks only if no attacker can answer instead of the source.
	PublicKey   bool `json:"public_key,omitempty"`
	NoPublicKey bool `json:"no_public_key,omitempty"`
	// Compression lists the allowed algorithms, in the format of wire.ParseAlgorithms.
	Compression string `json:"compression,omitempty"`
	ZstdLevel   int    `json:"zstd_level,omitempty"`
	// Start is where an empty binlog begins, in the format of ParseStart.
	Start string `json:"start,omitempty"`
	// Until is where replication stops by itself, in the format of ParseUntil. When that point is
	// reached, Stopped is set and Until stays.
	Until string `json:"until,omitempty"`
}

// Check returns an error if a field has an invalid value.
func (s Setting) Check() error {
	for _, flag := range []string{s.SSL, s.Verify} {
		if flag != "" && flag != "0" && flag != "1" {
			return fmt.Errorf("%.16q is neither 0 nor 1", flag)
		}
	}
	for _, text := range []struct {
		what        string
		bytes, most int
	}{
		{"host", len(s.Host), 255},
		{"user", len(s.User), 96},
		{"password", len(s.Password), 256},
		{"name of a file", max(len(s.CA), len(s.Cert), len(s.Key)), 1024},
		{"condition of UNTIL", len(s.Until), 64 << 10},
	} {
		if text.bytes > text.most {
			return fmt.Errorf("the %s has %d bytes; at most %d are allowed", text.what, text.bytes, text.most)
		}
	}
	for _, text := range []string{s.Host, s.User, s.Password, s.CA, s.Cert, s.Key, s.Start, s.Until} {
		if !utf8.ValidString(text) {
			return errors.New("a text is not UTF-8: use SET NAMES utf8mb4")
		}
	}
	if s.Compression != "" {
		if _, err := wire.ParseAlgorithms(s.Compression); err != nil {
			return err
		}
	}
	if s.ZstdLevel != 0 && (s.ZstdLevel < wire.MinZstdLevel || s.ZstdLevel > wire.MaxZstdLevel) {
		return fmt.Errorf("the zstd level is %d; it must be from %d to %d", s.ZstdLevel, wire.MinZstdLevel,
			wire.MaxZstdLevel)
	}
	if s.Heartbeat != 0 && (s.Heartbeat < time.Millisecond || s.Heartbeat > time.Hour) {
		return fmt.Errorf("the heartbeat period is %s; it must be from 1ms to 1h", s.Heartbeat)
	}
	return nil
}

// TLSMode returns the mode for the connection to the source. node and hasCA come from the node's
// own settings. Only SSL = 0 and Verify = 0 can lower the node's mode.
func (s Setting) TLSMode(node wire.TLSMode, hasCA bool) wire.TLSMode {
	hasCA = hasCA || s.CA != ""
	mode := node
	switch s.SSL {
	case "0":
		return wire.TLSDisabled
	case "1":
		if mode < wire.TLSRequired { // "disabled" has a higher number than "preferred"
			mode = wire.TLSRequired
		}
	}
	if mode < wire.TLSRequired {
		return mode
	}
	if s.CA != "" {
		mode = max(mode, wire.TLSVerifyCA)
	}
	switch {
	case s.Verify == "1":
		mode = wire.TLSVerifyIdentity
	case s.Verify == "0" && mode == wire.TLSVerifyIdentity && hasCA:
		mode = wire.TLSVerifyCA
	case s.Verify == "0" && mode == wire.TLSVerifyIdentity:
		mode = wire.TLSRequired
	}
	return mode
}

// Decode parses the value of Key. An empty value gives the zero Setting.
func Decode(b json.RawMessage) (Setting, error) {
	var s Setting
	if len(b) == 0 {
		return s, nil
	}
	if err := meta.Decode(b, &s); err != nil {
		return s, fmt.Errorf("the source in the settings of the cluster: %w", err)
	}
	return s, s.Check()
}

// Encode returns the value of Key, or nil for the zero Setting.
func (s Setting) Encode() json.RawMessage {
	s.Left = s.Left && s.Stopped
	if s == (Setting{}) {
		return nil
	}
	return meta.Encode(s)
}

// Store reads and changes the setting. It is safe for concurrent use.
type Store struct {
	settings meta.Keeper
	own      bool
	begun    func() bool
	cluster  Cluster
}

// NewStore returns a Store. own means that this node's settings name a source. begun reports
// whether the binlog has files.
func NewStore(settings meta.Keeper, own bool, begun func() bool) *Store {
	return &Store{settings, own, begun, alone{}}
}

// With returns a Store that uses another way to the same settings.
func (s *Store) With(settings meta.Keeper) *Store { return &Store{settings, s.own, s.begun, s.cluster} }

// In returns a Store that knows the servers of a cluster.
func (s *Store) In(c Cluster) *Store { return &Store{s.settings, s.own, s.begun, c} }

// Setting returns the current setting, and the revision of the cluster's settings.
func (s *Store) Setting() (Setting, uint64, error) {
	now := s.settings.Settings()
	out, err := Decode(now.Values[Key])
	return out, now.Revision, err
}

// Await waits until the revision of the cluster's settings differs from after.
func (s *Store) Await(ctx context.Context, after uint64) error {
	_, err := s.settings.AwaitSettings(ctx, after)
	return err
}

// decide replaces the setting with the result of change. If the settings were changed at the same
// time, it calls change again. It returns errors of change unchanged.
func (s *Store) decide(ctx context.Context, change func(Setting) (Setting, error)) error {
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		old, err := Decode(now.Values[Key])
		if err != nil {
			return nil, err
		}
		next, err := change(old)
		if err != nil || next == old {
			return nil, err
		}
		values := map[string]json.RawMessage{Key: next.Encode()}
		if next.Host != old.Host || next.Port != old.Port {
			values[PinnedKey] = nil // a managed server keeps its key under KeysPrefix
		}
		return values, next.Check()
	})
}
