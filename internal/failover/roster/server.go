package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/follow"
)

var (
	// ErrNoServer is returned for a server that the cluster does not manage.
	ErrNoServer = errors.New("the cluster manages no such server; `kingbus server list` shows the managed ones")
	// ErrExists is returned for a new server whose name is already in use.
	ErrExists = errors.New("the cluster already manages a server of that name: remove it first")
	// ErrBusy is returned while another switch is in progress.
	ErrBusy = errors.New("a switch of the source is in progress; `kingbus source switch` without a name shows it")
)

// AddServer adds a managed server.
func (s *Store) AddServer(ctx context.Context, server mysqlctl.Server) error {
	if err := server.Check(); err != nil {
		return err
	}
	return s.Update(ctx, func(now *Roster) (Change, error) {
		key := ServerPrefix + server.Name
		if _, there := now.Values[key]; there {
			return nil, fmt.Errorf("%s: %w", server.Name, ErrExists)
		}
		return now.restoreKeys(Change{key: encodeServer(server)}, server), nil
	})
}

// ChangeServer changes a managed server. It stores nothing if change leaves the server as it is.
func (s *Store) ChangeServer(ctx context.Context, name string, change func(*Roster, *mysqlctl.Server) error) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		was, err := now.Server(name)
		if err != nil {
			return nil, err
		}
		server := was
		if err := change(now, &server); err != nil || server == was {
			return nil, err
		}
		return now.carryDifferences(Change{ServerPrefix + name: encodeServer(server)}, was.UUID, server.UUID), nil
	})
}

// ChangeLogin gives a managed server the password and the CA of login.
func (s *Store) ChangeLogin(ctx context.Context, login mysqlctl.Server) error {
	return s.ChangeServer(ctx, login.Name, func(_ *Roster, server *mysqlctl.Server) error {
		server.Password, server.CA = login.Password, login.CA
		return server.Check()
	})
}

// RemoveServer removes a managed server from the settings.
func (s *Store) RemoveServer(ctx context.Context, name string) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		server, err := now.Server(name)
		if err != nil {
			return nil, err
		}
		sw, err := now.Switch()
		if err != nil {
			return nil, err
		}
		if sw != nil && !sw.Ended() && (sw.From == name || sw.To == name) {
			return nil, ErrBusy
		}
		gone := Change{follow.KeysPrefix + server.Address(): nil}
		for prefix := range serverKeys {
			gone[prefix+name] = nil
		}
		// Nobody would examine its restarts. But a record of kingbus's own ends only with a rotation.
		if x := now.Relaxed(server.UUID); x.Started != 0 && !x.Own {
			gone[formats.RelaxedKey] = relaxed.with(now, x.UUID, Relaxed{UUID: x.UUID, Crash: x.Crash})
		}
		return gone, nil
	})
}

// SetPriority changes the priority of a managed server. It needs no login.
func (s *Store) SetPriority(ctx context.Context, name string, p mysqlctl.Priority) error {
	return s.ChangeServer(ctx, name, func(now *Roster, server *mysqlctl.Server) error {
		if server.Priority == p {
			return nil
		}
		sw, err := now.Switch()
		if err != nil || p == mysqlctl.Never && sw != nil && sw.NeedsSource() && sw.To == name {
			return cmp.Or(err, ErrBusy)
		}
		server.Priority = p
		return nil
	})
}

// Renew gives the managed server at an address another UUID. A new history may have
// required another identity.
func (s *Store) Renew(ctx context.Context, address, uuid string) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		servers, err := now.Servers()
		for _, s := range servers {
			if s.Address() == address && !strings.EqualFold(s.UUID, uuid) {
				former := s.UUID
				s.UUID = uuid
				return now.carryDifferences(Change{ServerPrefix + s.Name: encodeServer(s)}, former, uuid), nil
			}
		}
		return nil, err
	})
}

// WithPassword returns the change of the settings that gives some managed servers another password. It returns
// ErrBusy during a switch, which would store the former password of its new source for the link.
func WithPassword(now *Roster, names []string, password string) (Change, error) {
	if err := now.Idle(); err != nil {
		return nil, err
	}
	values := Change{}
	for _, name := range names {
		s, err := now.Server(name)
		if err != nil {
			return nil, err
		}
		s.Password = password
		values[ServerPrefix+name] = encodeServer(s)
	}
	return values, nil
}
