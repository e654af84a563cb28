// Package logins knows which source a node follows, and which account and password it uses at a MySQL server for
// each purpose. The node's own settings and those of the cluster together decide that.
package logins

import (
	"cmp"
	"context"
	"errors"
	"net"

	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/program"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
)

// Logins opens the connections of a node. Its methods are safe for concurrent use.
type Logins struct {
	Settings  *config.Config
	Stream    *stream.Stream
	Follow    *follow.Store
	Following *Current
	Fleet     *fleet.Fleet
	Dialer    *dialer.Dialer
	Route     *lookup.Route
	// TLS returns the value of source-tls.
	TLS func() variable.SourceTLS
}

// SourceOf returns the node's own settings, overridden by those of the cluster.
func (l *Logins) SourceOf(s follow.Setting) config.Source {
	src := l.Settings.Source
	if s.Host != "" {
		src.Host, src.Port = s.Host, 3306
	}
	src.Port = cmp.Or(s.Port, src.Port)
	src.User = cmp.Or(s.User, src.User)
	src.Heartbeat = cmp.Or(s.Heartbeat, src.Heartbeat)
	src.TLSFiles.CA = cmp.Or(s.CA, src.TLSFiles.CA)
	src.TLSFiles.Cert, src.TLSFiles.Key = cmp.Or(s.Cert, src.TLSFiles.Cert), cmp.Or(s.Key, src.TLSFiles.Key)
	src.Start = cmp.Or(s.Start, src.Start)
	if s.Compression != "" {
		src.Compression, _ = wire.ParseAlgorithms(s.Compression) // Decode has checked it
	}
	src.ZstdLevel = cmp.Or(s.ZstdLevel, src.ZstdLevel)
	src.TLS = l.modeAt(s, src.Host)
	return src
}

// modeAt returns the TLS mode of a link to a host.
func (l *Logins) modeAt(s follow.Setting, host string) wire.TLSMode {
	return s.TLSMode(l.TLS().Mode(host), l.Settings.Source.TLSFiles.CA != "")
}

// Pins reports whether source-tls means pinned for the server at an address, before the options of the source apply.
func (l *Logins) Pins(address string) bool {
	host, _, _ := net.SplitHostPort(address) // "" is not on this machine
	return l.TLS().Mode(host) == wire.TLSPinned
}

// SourceAddress returns host:port of the source in the settings. It returns "" if there is none, or
// if the settings cannot be read.
func (l *Logins) SourceAddress() string {
	setting, _, err := l.Follow.Setting()
	if err != nil {
		return ""
	}
	return l.SourceOf(setting).Addr()
}

// LinkFor returns the settings of the link for a login at an address. The previous Puller runs for a moment
// after a change of the setting.
func (l *Logins) LinkFor(address string) *Following {
	setting, _, err := l.Follow.Setting()
	now, running := &Following{Setting: setting, Source: l.SourceOf(setting)}, l.Following.Load()
	if err != nil || address != now.Source.Addr() && running.Configured() && address == running.Source.Addr() {
		return running
	}
	if host, _, err := net.SplitHostPort(address); err == nil { // only one of two servers may be on loopback
		now.Source.TLS = l.modeAt(setting, host)
	}
	return now
}

// SourceLogin returns the part of a source.Config that a login needs.
func (l *Logins) SourceLogin(f *Following) source.Config {
	src := f.Source
	return source.Config{
		Host:          src.Host,
		Port:          src.Port,
		User:          src.User,
		Password:      func(ctx context.Context) ([]byte, error) { return l.SourcePassword(ctx, f) },
		ClearPassword: l.Settings.Source.PasswordCommand != "" && f.Setting.Password == "",
		Compression:   src.Compression,
		ZstdLevel:     src.ZstdLevel,
		Dialer:        l.Dialer,
		Dial:          l.Route.Dial,
	}
}

// SourcePassword returns the password for a source. The password in the node's own settings is only
// for the server in these settings. Another server must not get it.
func (l *Logins) SourcePassword(ctx context.Context, f *Following) ([]byte, error) {
	if f.Setting.Password != "" {
		return []byte(f.Setting.Password), nil
	}
	if own := l.Settings.Source; f.Source.Host != own.Host || f.Source.Port != own.Port {
		return nil, errors.New(
			"the cluster has no password for this source, and the password for --source belongs to another server: " +
				"`kingbus source stop`, `kingbus source change --password-file FILE`, `kingbus source start`; or " +
				"STOP REPLICA, CHANGE REPLICATION SOURCE TO SOURCE_PASSWORD = …, START REPLICA",
		)
	}
	if command := l.Settings.Source.PasswordCommand; command != "" {
		return program.Password(ctx, command)
	}
	secret, err := l.Settings.ReadSourcePassword()
	return []byte(secret.Reveal()), err
}

// ReadsLogin returns the login for the read server. The password of a rotation overrides that of the node.
func (l *Logins) ReadsLogin(address string) (wire.ClientConfig, error) {
	rotated, err := password.Of(l.Stream.Settings(), l.Settings.Reads.User)
	login := wire.ClientConfig{Address: address, User: l.Settings.Reads.User, Password: []byte(rotated.Current)}
	if err != nil || rotated.Current != "" {
		return login, err
	}
	own, err := l.Settings.ReadReadsPassword()
	if err == nil && own.IsZero() {
		err = errors.New("the cluster has no password for reads-user yet")
	}
	login.Password = []byte(own.Reveal())
	return login, err
}
