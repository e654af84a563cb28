package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/follow"
)

var (
	// ErrNoServer is returned for a server that the cluster does not manage.
	ErrNoServer = errors.New("the cluster manages no such server; `kingbus server list` shows the managed ones")
	// ErrExists is returned for a new server whose name is already in use.
	ErrExists = errors.New("the cluster already manages a server of that name: remove it first")
	// ErrSurplus is returned for a server that cannot become a replica as it is.
	ErrSurplus = errors.New("it has errant transactions, which kingbus never got")
	// ErrBusy is returned while another switch is in progress.
	ErrBusy = errors.New("a switch of the source is in progress; `kingbus source switch` without a name shows it")
)

// AddServer adds a managed server.
func (s *Store) AddServer(ctx context.Context, server mysqlctl.Server) error {
	if err := server.Check(); err != nil {
		return err
	}
	return s.Update(ctx, func(now *Roster) (Change, error) {
		key := keyPrefix + server.Name
		if _, there := now.Values[key]; there {
			return nil, fmt.Errorf("%s: %w", server.Name, ErrExists)
		}
		return Change{key: encodeServer(server)}, nil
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
		return Change{keyPrefix + name: encodeServer(server)}, nil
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
		return gone, nil
	})
}

// adopt stores the present UUID of the new server of a switch, because kingbus recognizes its source by that. A
// restored MySQL has a new one. The UUID of another managed server is not adopted.
func (r *Runner) adopt(ctx context.Context, sw *Switch, to *mysqlctl.Server, uuid string) error {
	servers, err := r.fleet.Store.Servers()
	known := func(s mysqlctl.Server) bool { return s.Name != to.Name && strings.EqualFold(s.UUID, uuid) }
	if err != nil || strings.EqualFold(to.UUID, uuid) || slices.ContainsFunc(servers, known) {
		return err
	}
	r.cfg.Log.Info("the new source has another UUID than when it was added", "server", to.Name, "uuid", uuid)
	to.UUID = uuid
	return r.fleet.Store.During(sw).ChangeServer(meta.Automatic(ctx), to.Name, func(_ *Roster, s *mysqlctl.Server) error {
		s.UUID = uuid
		return nil
	})
}
