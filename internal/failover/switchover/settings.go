package switchover

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// assignable returns the last values of the lost source that a failover must set at its new server. It returns an
// error for one that the server does not know, unless the operator has overruled that. It changes nothing.
func assignable(
	ctx context.Context, f *fleet.Fleet, sw *roster.Switch, to fleet.Listed,
) (known []health.Assignment, _ error) {
	wanted := to.Findings.Assignments()
	if len(wanted) == 0 {
		return nil, nil
	}
	err := f.Dial.On(ctx, to.Login(), func(c mysqlctl.Conn) error {
		for _, a := range wanted {
			switch err := c.TryValue(ctx, a); {
			case err == nil:
				known = append(known, a)
			case !wire.Alive(err):
				return err
			case !sw.Overrules(health.OtherSettings):
				err = fmt.Errorf("it cannot get the source's %s %s: %w. Repair that, or run "+
					"`kingbus finding accept %s %s`", a.Name, instance.Literal(a.Value), err, health.OtherSettings,
					input.Shell(to.Name))
				return sw.Offer(err, to.Name, health.OtherSettings)
			}
		}
		return nil
	})
	return known, err
}

// assign sets these values. It comes as late as possible, because the source may still return.
func (r *Runner) assign(ctx context.Context, sw *roster.Switch, to fleet.Listed, values []health.Assignment) error {
	if len(values) == 0 {
		return nil
	}
	var set []string
	err := r.fleet.Dial.On(ctx, to.Login(), func(c mysqlctl.Conn) error {
		for _, a := range values {
			if err := r.still(sw)(ctx); err != nil {
				return err
			}
			switch err := c.Assign(ctx, to.Read(), a); {
			case err == nil:
				set = append(set, a.Name+" = "+instance.Literal(a.Value))
				r.cfg.Log.Warn("gave the new source a value of the old one", "server", to.Name, "variable", a.Name,
					"value", a.Value, "was", to.Read().Variables[a.Name])
			case !wire.Alive(err):
				return err
			case !sw.Overrules(health.OtherSettings):
				return sw.Offer(err, to.Name, health.OtherSettings)
			}
		}
		return nil
	})
	if len(set) > 0 {
		next := "Add that to its configuration, or a restart reverts it"
		if to.Read().Persists() {
			next = "That overrides its configuration until RESET PERSIST"
		}
		r.remarks.warning = errors.Join(r.remarks.warning,
			fmt.Errorf("%s has got the old source's %s. %s", to.Name, strings.Join(set, ", "), next))
	}
	return err
}
