package backup

import (
	"context"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/storage/archive/backups"
)

// readVariables sets d.changed and d.defaults.
func (d *donor) readVariables(ctx context.Context, conn instance.Conn) error {
	changed, err := instance.ReadChanged(ctx, conn, false)
	if err == nil {
		err = d.state.Add(ctx, conn, instance.Handshake)
	}
	d.changed, d.defaults = switchedOn(d.state.Variables["version"], d.plugins), map[string]string{}
	for name, value := range d.state.Variables {
		if sysvar.IsSecret(name, value) {
			value = backups.Withheld
		}
		switch {
		case slices.Contains(changed, name), sysvar.Is(name, sysvar.Statements|sysvar.Limit), name == "tx_isolation",
			name == "system_time_zone":
			d.changed[name] = value
		case !sysvar.Is(name, sysvar.Ignored):
			d.defaults[name] = value
		}
	}
	return err
}

// switchedOn returns the options that have turned built-in plugins on. They have no variable, and no library to load.
func switchedOn(version string, active instance.Libraries) map[string]string {
	options := map[string]string{}
	if library, has := active["federated"]; has && library == "" {
		options["federated"] = "ON"
	}
	const native = "mysql_native_password" // the other versions cannot turn it off, or have it as a library
	if strings.HasPrefix(version, "8.4.") && active.Has(native) {
		options[native] = "ON"
	}
	return options
}
