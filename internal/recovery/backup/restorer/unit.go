package restorer

import (
	"context"
	"fmt"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/base/machine"
)

// unit is the systemd unit that is started on the restored data. The zero value is none.
type unit struct {
	service string
	// socket is its enabled socket unit, or "". With that, any connection starts the server.
	socket string
}

func systemctl(ctx context.Context, verb string, units ...string) (string, error) {
	return machine.Systemctl(ctx, append([]string{verb, "--"}, units...)...)
}

// findUnit refuses a unit that cannot be started on the restored data.
func findUnit(ctx context.Context, name string) (unit, error) {
	u := unit{service: name}
	if name == "" {
		return u, nil
	}
	if _, err := systemctl(ctx, "cat", name); err != nil {
		return u, fmt.Errorf("systemd cannot start %s: %w; name another unit, or leave out --start", name, err)
	}
	socket := strings.TrimSuffix(name, ".service") + ".socket"
	if state, _ := systemctl(ctx, "is-enabled", socket); state == "enabled" { // it fails for most other states
		u.socket = socket
	}
	if _, err := systemctl(ctx, "is-active", name); err == nil {
		return u, fmt.Errorf("%s is running: run `systemctl stop %s` first", name, strings.TrimSpace(u.socket+" "+name))
	}
	return u, nil
}

// hold keeps connections from starting the server, and ends a start that one has begun.
func (u unit) hold(ctx context.Context) (err error) {
	if u.socket != "" {
		_, err = systemctl(ctx, "stop", u.socket, u.service)
	}
	return err
}

// startCommand returns what start does, for the shell.
func (u unit) startCommand() string {
	if u.socket == "" {
		return "systemctl start " + input.Shell(u.service)
	}
	units := input.Shell(u.socket) + " " + input.Shell(u.service)
	return "systemctl reset-failed " + units + "; systemctl start " + units
}

// start also starts the socket unit, because the server listens on other addresses without it.
func (u unit) start(ctx context.Context) error {
	units := []string{u.service}
	if u.socket != "" {
		// The socket comes first, because systemd refuses it once its service is starting.
		units = []string{u.socket, u.service}
		_, _ = systemctl(ctx, "reset-failed", units...) // failed starts count towards a limit, which the start reports
	}
	_, err := systemctl(ctx, "start", units...)
	return err
}
