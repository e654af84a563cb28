package follow

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// Statements and the HTTP API both use the functions of this file to change the source.

var (
	// ErrRunning is returned for a change that needs replication to be stopped.
	ErrRunning = errors.New("replication from the source is running: stop it first")
	// ErrFollowed is returned by Start if replication is running. Nothing was changed.
	ErrFollowed error = meta.Already("replication from the source is running already")
	// ErrStopped is returned by Stop if replication is stopped.
	ErrStopped error = meta.Already("replication from the source is stopped")
	// ErrNoSource is returned by Start if no setting names a source.
	ErrNoSource = errors.New("no source is configured: neither by the cluster nor in the settings of this node")
	// ErrBegun is returned for a change of Start if the binlog is no longer empty.
	ErrBegun = errors.New("the binlog is not empty, and continues where it ends: it is too late to choose a start")
)

// ValueError is returned for an invalid value. Its text never contains a password.
type ValueError struct{ err error }

func (e *ValueError) Error() string { return e.err.Error() }
func (e *ValueError) Unwrap() error { return e.err }

// Change has the options of a CHANGE REPLICATION SOURCE statement. Fields that are nil stay as they
// are.
type Change struct {
	Host     *string `json:"host,omitempty"`
	Port     *uint16 `json:"port,omitempty"`
	User     *string `json:"user,omitempty"`
	Password *string `json:"password,omitempty"`
	// HeartbeatSeconds is how long the source may be silent before it must send a heartbeat.
	HeartbeatSeconds *float64 `json:"heartbeat_seconds,omitempty"`
	// SSL requires TLS, or turns it off. SSLVerify requires a certificate that was issued for the
	// host.
	SSL       *bool `json:"ssl,omitempty"`
	SSLVerify *bool `json:"ssl_verify,omitempty"`
	// SSLCA, SSLCert and SSLKey name files on each node.
	SSLCA   *string `json:"ssl_ca,omitempty"`
	SSLCert *string `json:"ssl_cert,omitempty"`
	SSLKey  *string `json:"ssl_key,omitempty"`
	// GetPublicKey allows asking the source for its RSA key if the connection has no TLS.
	GetPublicKey *bool `json:"get_public_key,omitempty"`
	// Compression lists the algorithms that the connection may use, separated by commas: zstd,
	// zlib, uncompressed. ZstdLevel is from 1 to 22.
	Compression *string `json:"compression,omitempty"`
	ZstdLevel   *int    `json:"zstd_level,omitempty"`
	// AcceptKey is the fingerprint of the source's new public key, for nodes with
	// --source-tls=pinned. "" forgets the remembered key, and the next one is remembered. AcceptKey
	// can be changed during replication.
	AcceptKey *string `json:"accept_key,omitempty"`
	// AcceptNextKey is the fingerprint of a key that the source will get. The present key stays valid until
	// the source shows this one. "" withdraws it. AcceptNextKey can be changed during replication.
	AcceptNextKey *string `json:"accept_next_key,omitempty"`
	// Start is where an empty binlog begins: oldest, current, the name of a file, or gtid:SET.
	Start *string `json:"start,omitempty"`
}

// apply returns the setting after the change.
func (c Change) apply(s Setting) (Setting, error) {
	flag := map[bool]string{false: "0", true: "1"}
	for _, text := range []struct{ from, to *string }{
		{c.Host, &s.Host}, {c.User, &s.User}, {c.Password, &s.Password},
		{c.SSLCA, &s.CA}, {c.SSLCert, &s.Cert}, {c.SSLKey, &s.Key},
	} {
		if text.from != nil {
			*text.to = *text.from
		}
	}
	switch {
	case c.Host != nil && *c.Host == "":
		return s, &ValueError{errors.New("the host is empty")}
	case c.Host != nil && input.HasLogin(*c.Host): // the status would show the password of a DSN
		return s, &ValueError{errors.New("the host is not a name or an address: give user and password separately")}
	case c.Port != nil && *c.Port == 0:
		return s, &ValueError{errors.New("the port is 0")}
	case c.Port != nil:
		s.Port = *c.Port
	}
	if h := c.HeartbeatSeconds; h != nil {
		s.Heartbeat = time.Duration(*h * float64(time.Second))
		if !(*h >= 0.001 && *h <= 3600) {
			return s, &ValueError{errors.New("the heartbeat period must be from 0.001 to 3600 seconds")}
		}
	}
	if c.SSL != nil {
		s.SSL = flag[*c.SSL]
	}
	if c.SSLVerify != nil {
		s.Verify = flag[*c.SSLVerify]
	}
	if get := c.GetPublicKey; get != nil {
		s.PublicKey, s.NoPublicKey = *get, !*get
	}
	if c.Compression != nil {
		a, err := wire.ParseAlgorithms(*c.Compression)
		if err != nil {
			return s, &ValueError{err}
		}
		s.Compression = a.String()
	}
	if c.ZstdLevel != nil {
		if s.ZstdLevel = *c.ZstdLevel; s.ZstdLevel == 0 {
			return s, &ValueError{errors.New("the zstd level is 0")}
		}
	}
	if c.Start != nil {
		s.Start = plain(*c.Start)
		if _, err := ParseStart(*c.Start); err != nil {
			return s, &ValueError{err}
		}
	}
	if err := s.Check(); err != nil {
		return s, &ValueError{err}
	}
	return s, nil
}

// Change returns the change that turns an empty setting into this one, without the password.
func (s Setting) Change() Change {
	text := func(s string) *string {
		if s == "" {
			return nil
		}
		return &s
	}
	flag := func(yes, no bool) *bool {
		if !yes && !no {
			return nil
		}
		return &yes
	}
	c := Change{
		Host:         text(s.Host),
		User:         text(s.User),
		SSL:          flag(s.SSL == "1", s.SSL == "0"),
		SSLVerify:    flag(s.Verify == "1", s.Verify == "0"),
		SSLCA:        text(s.CA),
		SSLCert:      text(s.Cert),
		SSLKey:       text(s.Key),
		GetPublicKey: flag(s.PublicKey, s.NoPublicKey),
		Start:        text(s.Start),
		Compression:  text(s.Compression),
	}
	if s.ZstdLevel != 0 {
		c.ZstdLevel = &s.ZstdLevel
	}
	if s.Port != 0 {
		c.Port = &s.Port
	}
	if s.Heartbeat != 0 {
		seconds := s.Heartbeat.Seconds()
		c.HeartbeatSeconds = &seconds
	}
	return c
}

// Configured reports whether the cluster or this node has a source.
func (s *Store) Configured() (bool, error) {
	now, _, err := s.Setting()
	return s.configured(now), err
}

func (s *Store) configured(now Setting) bool { return s.own || now.Host != "" }

// Change changes the source or the options of the connection. Replication stays stopped until
// Start. The errors are ErrRunning, ErrBegun, *ValueError, and those of meta.Decide.
func (s *Store) Change(ctx context.Context, c Change) error {
	keys := Accept{Key: c.AcceptKey, Next: c.AcceptNextKey}
	c.AcceptKey, c.AcceptNextKey = nil, nil
	if err := keys.Check(); err != nil {
		return err
	}
	if c != (Change{}) {
		if err := s.changeSource(ctx, c); err != nil {
			return err
		}
	}
	if err := s.Accept(ctx, "", keys); err != nil || c.Password == nil {
		return err
	}
	return s.cluster.SharePassword(ctx)
}

// Rotate changes the password, and does not stop replication. The caller has tried the password with the
// setting as. Rotate returns ErrRunning if the setting has changed since.
func (s *Store) Rotate(ctx context.Context, as Setting, password string) error {
	return s.decide(ctx, func(now Setting) (Setting, error) {
		if now != as {
			return now, ErrRunning
		}
		return Change{Password: &password}.apply(now)
	})
}

func (s *Store) changeSource(ctx context.Context, c Change) error {
	return s.decide(ctx, func(old Setting) (Setting, error) {
		next, err := c.apply(old)
		switch {
		case c.Start != nil && s.begun():
			return old, ErrBegun
		case !old.Stopped && s.configured(old):
			return old, ErrRunning
		}
		next.Stopped = true // replication waits for START REPLICA, as in MySQL
		return next, err
	})
}

// Start starts replication on the leader. until says where replication stops by itself, in the
// format of ParseUntil. The errors are ErrFollowed, ErrNoSource, *ValueError, and those of
// meta.Decide.
func (s *Store) Start(ctx context.Context, until string) error {
	if _, err := ParseUntil(until); err != nil {
		return &ValueError{err}
	}
	return s.decide(ctx, func(now Setting) (Setting, error) {
		if !s.configured(now) {
			return now, ErrNoSource
		}
		if !now.Stopped {
			return now, ErrFollowed
		}
		now.Stopped, now.Until = false, plain(until)
		if err := now.Check(); err != nil {
			return now, &ValueError{err}
		}
		return now, nil
	})
}

// Stop stops replication for the whole cluster. The errors are ErrStopped, and those of
// meta.Decide.
func (s *Store) Stop(ctx context.Context) error {
	return s.decide(ctx, func(now Setting) (Setting, error) {
		if now.Stopped {
			return now, ErrStopped
		}
		now.Stopped = true
		return now, nil
	})
}

// Leave stops replication, and records that the binlog ends on purpose. The errors are those of meta.Decide.
func (s *Store) Leave(ctx context.Context) error {
	return s.decide(ctx, func(now Setting) (Setting, error) {
		now.Stopped, now.Left = true, true
		return now, nil
	})
}

// StopIf stops replication if the setting still equals as. The errors are those of meta.Decide.
func (s *Store) StopIf(ctx context.Context, as Setting) error {
	return s.decide(ctx, func(now Setting) (Setting, error) {
		if now == as {
			now.Stopped = true
		}
		return now, nil
	})
}

// Replace follows another server at once and without an end. Fields that are nil in c stay as they
// are. The errors are *ValueError, and those of meta.Decide.
func (s *Store) Replace(ctx context.Context, c Change) error {
	return s.decide(ctx, func(old Setting) (Setting, error) {
		next, err := c.apply(old)
		next.Stopped, next.Until = false, ""
		return next, err
	})
}

// Reset removes the cluster's setting. After the next Start, the leader follows the source in its
// own settings. The errors are ErrRunning, and those of meta.Decide.
func (s *Store) Reset(ctx context.Context) error {
	return s.decide(ctx, func(now Setting) (Setting, error) {
		if !now.Stopped && s.configured(now) {
			return now, ErrRunning
		}
		return Setting{Stopped: now.Stopped, Left: now.Left}, nil
	})
}
