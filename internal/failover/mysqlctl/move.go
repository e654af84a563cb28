package mysqlctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// This file changes a channel that runs. STOP REPLICA ends MySQL's receiver, and then waits a minute for the rest of a
// partial transaction. So a move stops only the receiver. The server gets each stop together with its start, so that
// neither a time limit nor the death of the leader leaves a replica stopped.

// Movable reports whether Move can change a channel. Any other channel needs Attach, which gives it a new
// password, and removes a CA that fails.
func Movable(st instance.State) bool {
	return st.Replicating && st.Channel.Own() && !st.Channel.Denied() && !FailsTLS(st.Channel) &&
		st.Channel["Auto_Position"] != "0" && st.Channel["Using_Gtid"] != "No"
}

// Move connects a replica to the node here, with its present login. A MySQL stays there while that node responds.
func (c Conn) Move(ctx context.Context, here Node, nodes []Node, allowed func(context.Context) error) error {
	var st instance.State
	running := func(ctx context.Context) (err error) {
		if st, err = c.State(ctx); err != nil {
			return err
		}
		if !st.Replicating {
			return errors.New("its replication has stopped")
		}
		if !st.ReadOnly {
			return c.Bar(ctx, allowed)
		}
		return allowed(ctx)
	}
	if c.MariaDB() {
		return c.MoveMaria(ctx, here, running)
	}
	if err := running(ctx); err != nil {
		return err
	}
	if err := c.relist(ctx, Replication{Here: here, Nodes: nodes}.Nearest()); err != nil {
		return err
	}
	if st.Channel.Connected() && ofNode(st.Channel, []Node{here}) { // the position stands during one large event
		return nil
	}
	return c.changeReceiver(ctx, addressOptions(here))
}

// addressOptions returns the options of a MySQL channel that name a node.
func addressOptions(n Node) string {
	return fmt.Sprintf("SOURCE_HOST = %s, SOURCE_PORT = %d", instance.Literal(n.Host), n.Port)
}

// relist gives the nodes new weights in the list for connection failover.
func (c Conn) relist(ctx context.Context, from Replication) error {
	if err := c.forgetSources(ctx, from.Nodes, true); err != nil {
		return err
	}
	return c.execListing(ctx, listStatements(from)...)
}

// changeReceiver sets options of a MySQL's receiver. The applier runs on, and keeps its relay log.
func (c Conn) changeReceiver(ctx context.Context, options string) error {
	return c.whileStopped(ctx, " IO_THREAD", "CHANGE REPLICATION SOURCE TO "+options+defaultChannel)
}

// unlessPromoted is a statement that fails on a writable server, and otherwise changes nothing.
const unlessPromoted = "SET SESSION sql_big_selects = IF(@@GLOBAL.read_only, 'ON', 'ON at a writable server')"

// whileStopped stops threads of a read-only MySQL, executes statements, and starts the threads again. For the
// repetitions, see execStopped.
func (c Conn) whileStopped(ctx context.Context, threads string, statements ...string) error {
	stop, start := "STOP REPLICA"+threads+defaultChannel, "START REPLICA"+threads+defaultChannel
	all := slices.Concat([]string{unlessPromoted, stop}, statements, []string{start})
	err := c.ExecAll(ctx, all...)
	for tries := 0; tries < 3 && wire.IsCode(err, wire.ErReplicaMustStop, wire.ErIOThreadMustStop); tries++ {
		err = c.ExecAll(ctx, all...)
	}
	if wire.Alive(err) {
		err = errors.Join(err, c.ExecAll(ctx, unlessPromoted, start))
	}
	if err != nil {
		return fmt.Errorf("change its replication channel: %w", err)
	}
	return nil
}

// takeOver is demote for the new server of a switch, while its applier runs. It does not turn connection failover on
// if only that would need a stopped applier.
func (c Conn) takeOver(ctx context.Context, channel instance.Channel, from Replication) error {
	if channel["Auto_Position"] != "1" {
		return c.whileStopped(ctx, "", slices.Concat([]string{forgetAll, shortSilence}, followStatements(from))...)
	}
	if err := c.relist(ctx, from); err != nil {
		return err
	}
	return c.changeReceiver(ctx, loginOptions(from)+", SOURCE_SSL = 1"+from.tls)
}

// partialTime is how long InTransaction watches a server.
const partialTime = 200 * time.Millisecond

// InTransaction reports whether the applier of a MySQL stands within a transaction.
func (c Conn) InTransaction(ctx context.Context) (bool, error) {
	const owned = "SELECT @@GLOBAL.gtid_owned AS owned"
	first, err := c.row(ctx, owned)
	if err != nil || first["owned"] == "" {
		return false, err
	}
	notify.Pause(ctx, partialTime)
	second, err := c.row(ctx, owned)
	return second["owned"] == first["owned"], err
}

// restartMaria returns the part of a block that executes a statement while both threads are stopped.
func restartMaria(change string) string {
	return "BEGIN DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN START SLAVE; RESIGNAL; END; STOP SLAVE; " + change +
		"; END; START SLAVE"
}
