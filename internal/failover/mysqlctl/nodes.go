package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// This file keeps a running replica connected while nodes come and go.

const addSource = "DO asynchronous_connection_failover_add_source("

// listSource returns the statement that adds a node to the list for connection failover.
func listSource(n Node, weight int) string {
	return fmt.Sprintf("%s'', %s, %d, '', %d)", addSource, instance.Literal(n.Host), n.Port, weight)
}

// execListing is exec, but the list for connection failover may have a node already. The managing account cannot
// read that list.
func (c Conn) execListing(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		err := c.exec(ctx, sql)
		if listed := strings.HasPrefix(sql, addSource) && wire.IsCode(err, erFunctionFailed); err != nil && !listed {
			return err
		}
	}
	return nil
}

// ListNodes updates the nodes between which a MySQL replica fails over. A new node gets the lowest weight, so the
// replica keeps its connection. The statements start and stop nothing, and do no harm if they arrive late.
func (c Conn) ListNodes(ctx context.Context, present, former []Node) error {
	for _, n := range present {
		if err := c.execListing(ctx, listSource(n, 1)); err != nil {
			return err
		}
	}
	return c.forgetSources(ctx, former, true)
}

// NextNode returns the node that follows that of a channel. ok is false if there is no other one.
func NextNode(channel instance.Channel, nodes []Node) (next Node, ok bool) {
	present := func(n Node) bool { return ofNode(channel, []Node{n}) }
	after := slices.IndexFunc(nodes, present) + 1
	others := slices.DeleteFunc(slices.Concat(nodes[after:], nodes[:after]), present)
	if len(others) == 0 {
		return Node{}, false
	}
	return others[0], true
}

// mariaStops counts the statements STOP SLAVE since the start of a MariaDB.
const mariaStops = "(SELECT SUM(variable_value) FROM information_schema.global_status " +
	"WHERE variable_name IN ('COM_STOP_SLAVE', 'COM_STOP_ALL_SLAVES'))"

// MoveMaria connects a MariaDB replica to another node. It keeps its account, delay and filters, and drops its
// relay log. allowed must check that both threads run.
//
// The move is one statement, so a leader that dies leaves no stopped replica. The server refuses the statement if
// it is late, or if an operator or a promotion has stopped replication since the call of allowed.
func (c Conn) MoveMaria(ctx context.Context, to Node, allowed func(context.Context) error) error {
	return c.changeMaria(ctx, "change the node", fmt.Sprintf(
		"MASTER_HOST = %s, MASTER_PORT = %d", instance.Literal(to.Host), to.Port), allowed)
}

// changeMaria sets options of a running channel, as MoveMaria describes.
func (c Conn) changeMaria(ctx context.Context, what, options string, allowed func(context.Context) error) error {
	v, err := c.row(ctx, fmt.Sprintf("SELECT %s AS stops, SYSDATE(6) + INTERVAL %d SECOND AS late", mariaStops,
		int(openTime.Seconds())))
	if err == nil {
		err = allowed(ctx)
	}
	if err != nil {
		return err
	}
	condition := fmt.Sprintf("%s = %s AND SYSDATE(6) < %s", mariaStops, instance.Literal(v["stops"]),
		instance.Literal(v["late"]))
	options += ", MASTER_HEARTBEAT_PERIOD = 1" // before 12.3, each CHANGE MASTER without it sets the default again
	return c.exec(ctx, mariaBlock(what, condition+" AND "+mariaClosed, true, restartMaria("CHANGE MASTER TO "+options)))
}
