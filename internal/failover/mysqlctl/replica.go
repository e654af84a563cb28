package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Promote turns a replica into the source. With semi-sync, it confirms no commit until kingbus
// follows it. kingbus is its only semi-sync replica, so the commits must not wait for more. They wait
// before other clients see them, because these clients would rely on a commit that may be lost. The
// caller must still have the right to promote it when allowed is called. Until allowed has returned nil,
// Promote sends nothing that makes the server writable.
func (c Conn) Promote(ctx context.Context, semiSync bool, allowed func(context.Context) error) error {
	if c.MariaDB() {
		return c.mariaPromote(ctx, semiSync, allowed)
	}
	if err := c.exec(ctx, "STOP REPLICA"); err != nil {
		return err
	}
	if err := c.checkBinlog(ctx); err != nil {
		return err
	}
	if err := c.prepareCurrentFile(ctx); err != nil {
		return err
	}
	if semiSync {
		_, name, err := c.semiSync(ctx)
		if err == nil {
			replica := "replica"
			if name == "master" {
				replica = "slave"
			}
			variable := "PERSIST rpl_semi_sync_" + name
			err = c.exec(ctx, "SET "+strings.Join([]string{ // one statement, because each writes a file
				variable + "_timeout = 4294967295",
				variable + "_wait_no_" + replica + " = ON",
				variable + "_wait_for_" + replica + "_count = 1",
				variable + "_wait_point = AFTER_SYNC",
				variable + "_enabled = ON",
			}, ", "))
		}
		if err != nil {
			return err
		}
	}
	// Another leader may have made it writable already, so the present value does not change here.
	err := c.exec(ctx, forgetAll, "RESET REPLICA ALL", startReadOnly)
	if err != nil {
		return err
	}
	return c.Open(ctx, semiSync, allowed)
}

// silentAfter is how long a replica waits for a sign of life from a node before it connects again, in
// seconds. MySQL's default of 60 s is too long, because commits may wait for the replica.
const silentAfter = 5

var shortSilence = fmt.Sprintf(
	"SET PERSIST replica_net_timeout = CAST(LEAST(@@GLOBAL.replica_net_timeout, %d) AS UNSIGNED)", silentAfter)

// demote makes a read-only server a replica of kingbus. As soon as the node with the highest weight
// answers, MySQL moves to it. If that node fails later, MySQL tries the next one. But if the server had
// begun with it, MySQL would first try the same node again, for 5 s. So the server begins with the node
// that gets the lowest weight, unless it must stay there.
func (c Conn) demote(ctx context.Context, from Replication) error {
	if c.MariaDB() {
		return c.mariaDemote(ctx, from)
	}
	channel, others, err := c.Channels(ctx)
	if channel != nil { // it has its options, and an operator may have changed them
		from.Options = nil
	}
	from = from.keepingCA(channel, false)
	if from.stay && channel != nil && channel.Threads().Applying && len(others) == 0 {
		return c.takeOver(ctx, channel, from)
	}
	if err == nil && channel != nil { // a needless stop could arrive after the next attempt
		err = c.exec(ctx, "STOP REPLICA"+defaultChannel)
	}
	if err == nil {
		err = c.forgetSources(ctx, from.Nodes, len(others) > 0)
	}
	if err != nil {
		return err
	}
	statements := append([]string{shortSilence}, followStatements(from)...)
	err = c.withReset(ctx, channel, func() error {
		return c.execListing(ctx, append(statements, "START REPLICA"+defaultChannel)...) // ListNodes may run, too
	})
	if wire.Alive(err) && len(from.Options) > 0 {
		err = fmt.Errorf("%w. Its former channel had %s. To do without that, remove the server from kingbus, and "+
			"add it again", err, strings.Join(from.Options, ", "))
	}
	return err
}

// defaultChannel keeps a statement of MySQL away from named channels. MariaDB needs no such clause.
const defaultChannel = " FOR CHANNEL ''"

const erFunctionFailed = 3200 // ER_UDF_ERROR

const forgetAll = "DO asynchronous_connection_failover_reset()"

// forgetSources empties the list for connection failover. If named channels share the list, it removes
// only the nodes from it, because the managing account cannot read the other entries.
func (c Conn) forgetSources(ctx context.Context, nodes []Node, shared bool) error {
	if !shared {
		return c.exec(ctx, forgetAll)
	}
	for _, n := range nodes {
		err := c.exec(ctx, fmt.Sprintf("DO asynchronous_connection_failover_delete_source('', %s, %d, '')",
			instance.Literal(n.Host), n.Port))
		if err != nil && !wire.IsCode(err, erFunctionFailed) { // the list may not have the node
			return err
		}
	}
	return nil
}

// followStatements returns the statements that tell a server how it can replicate from kingbus.
func followStatements(from Replication) []string {
	change := []string{changeSource(from) + from.tls, "SOURCE_CONNECTION_AUTO_FAILOVER = 1"}
	if from.Delay > 0 {
		change = append(change, fmt.Sprintf("SOURCE_DELAY = %.0f", from.Delay.Seconds()))
	}
	first := strings.Join(append(change, from.Options...), ", ") + defaultChannel
	return append([]string{first}, listStatements(from)...)
}

// listStatements returns the statements that fill the list for connection failover.
func listStatements(from Replication) (statements []string) {
	for i, n := range from.Nodes {
		if slices.Contains(from.Nodes[:i], n) { // nodes behind a load balancer have the same address
			continue
		}
		weight := max(1, 100-i)
		if i == 0 && !from.stay {
			weight = 1
		}
		statements = append(statements, listSource(n, weight))
	}
	return statements
}

// changeSource returns the beginning of the statement that names the first node.
func changeSource(from Replication) string {
	return "CHANGE REPLICATION SOURCE TO " + loginOptions(from) +
		", SOURCE_AUTO_POSITION = 1, SOURCE_SSL = 1, SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 1"
}

// loginOptions returns the options of a channel for the login at the first node.
func loginOptions(from Replication) string {
	return addressOptions(from.Nodes[0]) + ", SOURCE_USER = " + instance.Literal(from.User) +
		", SOURCE_PASSWORD = " + instance.Literal(from.Password)
}

// Replication describes how a MySQL server can replicate from kingbus.
type Replication struct {
	// Nodes are the addresses of kingbus's nodes, at least one. The server connects to the first one, and
	// fails over between them in this order.
	Nodes []Node
	// Here is the address of this node.
	Here           Node
	User, Password string
	// Stored are the transactions that kingbus has.
	Stored gtid.Set
	// Options are those that the channel had before the promotion of the server.
	Options []string
	// Delay is the delay that a MySQL had before its rebuild. With 0, the channel keeps its own.
	Delay time.Duration
	// stay reports whether the server stays with the first node while that answers. Otherwise, it moves to
	// the second one.
	stay bool
	// tls has the TLS options that replace those of the channel, each after a comma: see Try.
	tls string
}

// Nearest returns the same for a server that stays with this node.
func (r Replication) Nearest() Replication {
	others := slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return n == r.Here })
	r.Nodes, r.stay = append([]Node{r.Here}, others...), true
	return r
}

// Node is the address of a kingbus node for replicas.
type Node struct {
	Host string `json:"host"`
	Port uint16 `json:"port"`
}

// Attach makes the server a replica of kingbus. how creates an account for it, which takes time. So
// Attach calls allowed after that, and once more when the server is read-only: the network may
// delay the statement for that.
func (c Conn) Attach(
	ctx context.Context,
	name string,
	allowed func(context.Context) error,
	how func(context.Context, string) (Replication, error),
) error {
	from, err := how(ctx, name)
	if err == nil {
		err = allowed(ctx)
	}
	if err == nil {
		err = c.exec(ctx, c.closeServer())
	}
	if err == nil {
		err = c.SemiSyncOff(ctx, allowed)
	}
	if err == nil {
		err = allowed(ctx)
	}
	if err != nil {
		return err
	}
	return c.demote(ctx, from)
}

// StartReplica starts the default channel as it is. A promoted server has none, and refuses a late statement.
func (c Conn) StartReplica(ctx context.Context, allowed func(context.Context) error) error {
	if err := allowed(ctx); err != nil {
		return err
	}
	if c.MariaDB() {
		return c.exec(ctx, startMariaReplica)
	}
	return c.exec(ctx, "START REPLICA"+defaultChannel)
}

// Reinstate starts a stopped channel with its present login, on a server that may have the settings of a source.
func (c Conn) Reinstate(
	ctx context.Context, channel instance.Channel, nodes []Node, allowed func(context.Context) error,
) error {
	err := c.Bar(ctx, allowed)
	if err == nil {
		err = c.SemiSyncOff(ctx, allowed)
	}
	if err == nil && channel.Own() && !c.MariaDB() { // a promotion empties the list
		err = c.ListNodes(ctx, nodes, nil)
	}
	if err == nil {
		err = c.StartReplica(ctx, allowed)
	}
	if err != nil || !c.MariaDB() || !channel.Own() || channel.Threads().Applying {
		return err
	}
	return c.endSessions(ctx) // without an applier, Bar has given new sessions read-only transactions
}
