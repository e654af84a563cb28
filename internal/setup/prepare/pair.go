package prepare

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
)

// In a two-way pair, the source also replicates from its standby. The plan removes that channel, because
// kingbus turns the direction at each switchover.

// standby returns the other server of the source's two-way pair, or nil.
func (p *Plan) standby() *server {
	src := p.source()
	other := p.upstream(src)
	if other == nil || src.ReadOnly {
		return nil
	}
	moved := other.managed && other.Channel != nil && !other.Channel.Foreign()
	if p.upstream(other) != src && !moved {
		return nil
	}
	return other
}

// lookAtPair sets p.pair. The other steps then see the source without its channel.
func (p *Plan) lookAtPair(ctx context.Context) error {
	src, other := p.source(), p.standby()
	if other == nil || !p.controls(other) {
		return nil
	}
	if !other.ReadOnly {
		return fmt.Errorf("%s and %s replicate from each other, and both accept writes. Let the applications write "+
			"only to %[1]s, and run SET GLOBAL read_only = ON on %[2]s. This command then runs RESET REPLICA ALL "+
			"on %[1]s", src.Name, other.Name)
	}
	if !src.Replicating {
		check, err := p.drained(ctx, other)
		if err == nil {
			err = check(ctx)
		}
		if err != nil {
			return err
		}
	}
	p.pair, src.Channel, src.Replicating = other, nil, false
	return nil
}

// drained returns a check that the source has all that its standby has written up to now.
func (p *Plan) drained(ctx context.Context, other *server) (func(context.Context) error, error) {
	var end binlog.Position
	err := p.on(ctx, other, func(c mysqlctl.Conn) (err error) {
		end, err = instance.BinlogEnd(ctx, c, other.Version)
		return err
	})
	if err != nil {
		return nil, err
	}
	wrote, err := p.read(ctx, other, instance.GTIDs)
	src, byGTID := p.source(), other.MariaDB() || other.On("gtid_mode")
	return func(ctx context.Context) error {
		st, err := p.read(ctx, src, replicaParts)
		offset, _ := strconv.ParseUint(st.Channel["Exec_Source_Log_Pos"], 10, 64)
		applied := binlog.Position{File: st.Channel["Relay_Source_Log_File"], Pos: offset}
		switch {
		case err != nil || !end.After(applied) || byGTID && wrote.Errant(st.Executed).IsEmpty():
			return err
		case st.Replicating && st.Channel["Replica_IO_Running"] == "Yes":
			return busyError(src.Name + " has not applied the binlog of " + other.Name + " yet")
		}
		return Final(fmt.Errorf("%s may lack transactions of %s, and does not replicate them: run START REPLICA on "+
			"%[1]s. If it needs none of them, run %[3]s", src.Name, other.Name,
			strings.Join(src.RemoveChannel(""), "; ")))
	}, err
}

// planPair makes the standby an ordinary replica.
func (p *Plan) planPair() {
	src, other := p.source(), p.pair
	if other == nil {
		return
	}
	if other.MariaDB() && other.SemiSync { // a MySQL has a finding for that
		p.addSQL(other, "no longer wait for acknowledgements of "+src.Name,
			other.Set(other.SemiSyncVariable("enabled"), "OFF"))
	}
	what := "end the two-way replication: apply the binlog of " + other.Name + ", and then REMOVE THE CHANNEL from it"
	remove := src.RemoveChannel("")
	p.addAt(src, what, remove, func(ctx context.Context, op Operator) error {
		check, err := p.drained(ctx, other)
		if err == nil {
			err = await(ctx, op, check)
		}
		if err != nil {
			return err
		}
		return p.paused(ctx, op, src, remove[0], func() error {
			st, err := p.read(ctx, other, instance.Role)
			if err == nil && !st.ReadOnly {
				err = fmt.Errorf("%s accepts writes now", other.Name)
			}
			if err != nil {
				return err
			}
			return p.exec(ctx, src, remove[1])
		})
	})
}
