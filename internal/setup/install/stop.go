package install

import (
	"context"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
)

// stopTime is how long a server may need to end its sessions.
const stopTime = 30 * time.Second

// Stop is how BeforeStop has prepared a stop.
type Stop struct {
	// SessionsEnded is false for a read-only server that was left alone.
	SessionsEnded bool
	// Killed is why the server was killed, or nil.
	Killed error
}

// BeforeStop needs no node to keep the shutdown of a unit's server from confirming commits, or from waiting for one.
func BeforeStop(ctx context.Context, unit string, login func(context.Context) (*wire.Client, error)) (Stop, error) {
	limited, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	ran, kill, err := mysqlctl.BeforeLocalStop(limited, unit, login)
	if !kill {
		return Stop{SessionsEnded: ran}, err
	}
	_, failed := machine.Systemctl(ctx, "kill", "--signal=KILL", "--", unit)
	return Stop{SessionsEnded: true, Killed: err}, failed
}
