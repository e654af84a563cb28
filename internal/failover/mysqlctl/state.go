package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// State is what a managed server reports about itself.
type State struct {
	UUID    string `json:"uuid"`
	Version string `json:"version"`
	// ReadOnly reports whether applications cannot write to the server, because of read_only.
	ReadOnly    bool     `json:"read_only"`
	Executed    gtid.Set `json:"executed"`
	Replicating bool     `json:"replicating"`
	// Threads is missing if the server is not configured as a replica.
	Threads *instance.Threads `json:"threads,omitempty"`
	// SemiSync reports whether commits wait for semi-sync replicas.
	SemiSync bool `json:"semi_sync"`
	// Obstacles are reasons why the server cannot become the source, apart from missing
	// transactions.
	Obstacles []string `json:"obstacles,omitempty"`
	// Limits are why kingbus can follow the server, but not change its role.
	Limits []string `json:"limits,omitempty"`
}

// Shown returns what the API shows of a state.
func Shown(st instance.State) *State {
	// As the replacement of itself, a server has only the findings that need no comparison.
	own := health.Judge(health.Case{State: st, Source: &st, Managing: true, Standing: health.Standing{Final: true}})
	return &State{
		UUID: st.UUID, Version: st.Version, ReadOnly: st.ReadOnly, Executed: st.Executed, Replicating: st.Replicating,
		Threads: st.Channel.Threads(), SemiSync: st.SemiSync, Limits: own.With(health.BlocksControl).Lines(),
		Obstacles: own.With(health.BlocksFailover).Without(health.BlocksControl).Lines(),
	}
}

// State reads what the steps of a switch depend on.
func (c Conn) State(ctx context.Context) (instance.State, error) {
	return instance.Need(ctx, c, instance.Role|instance.GTIDs|instance.Channels)
}

// Probe connects to a server, and calls Conn.State.
func (d Dialer) Probe(ctx context.Context, s Server) (st instance.State, err error) {
	err = d.On(ctx, s, func(c Conn) error {
		st, err = c.State(ctx)
		return err
	})
	return st, err
}

// UUID returns the server_uuid. For a MariaDB, see instance.MariaUUID.
func (c Conn) UUID(ctx context.Context) (string, error) {
	st, err := instance.Read(ctx, c, instance.Role)
	return st.UUID, err
}

// Channels returns the default replication channel, or nil, and the names of the others.
func (c Conn) Channels(ctx context.Context) (channel instance.Channel, others []string, err error) {
	st, err := instance.Need(ctx, c, instance.Channels)
	for _, other := range st.Others {
		others = append(others, other.Name())
	}
	return st.Channel, others, err
}

// MissingGrants returns which of the global privileges in a list the account lacks.
func (c Conn) MissingGrants(ctx context.Context, list string) ([]string, error) {
	st, err := instance.Need(ctx, c, instance.Privileges)
	return st.Grants.Missing(list), err
}

// semiSync reports whether semi-sync is on for a source. name is "source", "master" for the older
// plugin, or "" if no plugin is installed.
func (c Conn) semiSync(ctx context.Context) (on bool, name string, err error) {
	st, err := instance.Read(ctx, c, instance.Role)
	if name, _, installed := st.SemiSyncWords(); installed {
		return st.SemiSync, name, err
	}
	return false, "", err
}

var errBlind = errors.New("performance_schema is OFF, and kingbus needs it to change the role of a server")

// limits returns the state of a server, and why kingbus can only follow it.
func (c Conn) limits(ctx context.Context) (instance.State, health.Findings, error) {
	st, err := instance.Need(ctx, c, instance.Settings|instance.Privileges|instance.Start)
	if err != nil {
		return st, nil, err
	}
	return st, health.Judge(health.Case{State: st, Managing: true}).With(health.BlocksControl), nil
}

// Unguarded returns why kingbus does not make the server start read-only, or "". For a MariaDB, see also Started.
func (c Conn) Unguarded(ctx context.Context) (string, error) {
	_, limits, err := c.limits(ctx)
	return limits.Line(), err
}

// Examine checks that a new server answers, and that its account has the privileges to follow it. If the
// account has those to change its role, too, Examine checks that kingbus can make the server start read-only. It
// returns the server with its UUID.
func (d Dialer) Examine(ctx context.Context, s Server) (Server, error) {
	err := d.On(ctx, s, func(c Conn) error {
		st, limits, err := c.limits(ctx)
		switch missing := st.Grants.Missing(st.FollowingGrants()); {
		case err != nil:
			return err
		case !st.Followable():
			return limits.Refusal()
		case len(missing) > 0:
			return fmt.Errorf("the account %s lacks %s: GRANT %s ON *.* TO it. To switch the source, it needs %s%s",
				s.User, strings.Join(missing, ", "), st.FollowingGrants(), st.ManagingGrants(), st.Caution())
		case len(limits) == 1 && limits.Contains("starts_writable"): // for a MariaDB, see Started
			return limits.Refusal()
		}
		s.UUID, s.Unguarded = st.UUID, limits.Line()
		return nil
	})
	return s, err
}
