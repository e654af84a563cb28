package source

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// A server_id does not identify a MariaDB: the nodes of a Galera cluster usually share one. Each node
// has binlog files of its own. With wsrep_gtid_mode and log_slave_updates, all of them have the same
// transactions under the same GTIDs. So the stream can continue by GTID at any node.

// Node tells MariaDB servers with the same server_id apart. The zero value is an unknown server.
type Node struct {
	// ID is a digest of the variables that say where the server runs.
	ID string
	// Cluster is the UUID of the server's Galera cluster, or "".
	Cluster string
	// gtidMode is wsrep_gtid_mode, and logsUpdates is log_slave_updates.
	gtidMode, logsUpdates bool
	// updatesUnknown is set after a recovery from an archive up to 0.6.0, which lacks log_slave_updates.
	updatesUnknown bool
}

// NodeOf returns the Node of a server. values has its global variables by name. With wsrep_on, it also has
// the result of instance.ShowGalera.
func NodeOf(values map[string]string) Node {
	n := Node{gtidMode: values["wsrep_gtid_mode"] == "ON", logsUpdates: values["log_slave_updates"] == "ON"}
	if values["hostname"] != "" {
		place := fmt.Appendf(nil, "%q %q %q %q", values["hostname"], values["port"], values["datadir"],
			values["wsrep_node_name"])
		n.ID = fmt.Sprintf("%.6x", sha256.Sum256(place))
	}
	if uuid := values["wsrep_local_state_uuid"]; strings.Trim(uuid, "0-") != "" {
		n.Cluster = printable(uuid)
	}
	return n
}

// The stream stores the Node among the source's variables, which nodes of every release accept.
const (
	nodeVariable     = stream.NotePrefix + "node"
	clusterVariable  = stream.NotePrefix + "cluster"
	gtidModeVariable = stream.NotePrefix + "wsrep_gtid_mode"
)

// NodeFollowed returns the Node of a stream's source. Its ID is "" for a MySQL, and if the link was begun
// by a release before 0.4.0.
func NodeFollowed(s stream.Source) Node {
	return Node{
		ID: s.Variables[nodeVariable], Cluster: s.Variables[clusterVariable],
		gtidMode: s.Variables[gtidModeVariable] == "ON", logsUpdates: s.Variables["log_slave_updates"] == "ON",
		updatesUnknown: s.Variables[clusterVariable] != "" && s.Variables["log_slave_updates"] == "",
	}
}

// note adds the Node to the variables of a source.
func (n Node) note(variables map[string]string) {
	if n.ID != "" {
		variables[nodeVariable] = n.ID
	}
	if n.Cluster != "" {
		variables[clusterVariable] = n.Cluster
	}
	if n.Cluster != "" && n.gtidMode {
		variables[gtidModeVariable] = "ON"
	}
}

// Differs reports whether the two are known to be different servers.
func (n Node) Differs(other Node) bool { return n.ID != "" && other.ID != "" && n.ID != other.ID }

// sameCluster reports whether the two belong to one Galera cluster.
func (n Node) sameCluster(other Node) bool { return n.Cluster != "" && n.Cluster == other.Cluster }

// unshared returns the settings that a Galera node lacks to have the GTIDs of its cluster, or "".
func (n Node) unshared() string {
	var lacks []string
	if !n.gtidMode {
		lacks = append(lacks, "wsrep_gtid_mode=ON")
	}
	if !n.logsUpdates && !n.updatesUnknown {
		lacks = append(lacks, "log_slave_updates=ON")
	}
	return strings.Join(lacks, " and ")
}

// Unfit returns why a node cannot take the place of another node of its Galera cluster, or nil. It also
// returns nil if the two are not in the same cluster.
func (n Node) Unfit(followed Node) *Problem {
	switch {
	case !n.sameCluster(followed):
		return nil
	case followed.unshared() != "":
		return &Problem{
			Kind: KindOtherSource, Diverged: true,
			Reason: "the Galera node that kingbus followed ran without " + followed.unshared() +
				", so its GTIDs do not show where to continue at another node",
			Action: "start that node again, and follow it. Otherwise, " + newHistory,
		}
	case n.unshared() != "":
		return &Problem{
			Kind: KindOtherSource, Diverged: true,
			Reason: "this Galera node runs without " + n.unshared() +
				", so its binlog does not have the transactions of its cluster under the same GTIDs",
			Action: "follow a node with these settings, or start the previous node again. Otherwise, " + newHistory,
		}
	case followed.updatesUnknown:
		return &Problem{
			Kind: KindOtherSource, Diverged: true,
			Reason: "the archive does not say whether the Galera node that kingbus followed ran with " +
				"log_slave_updates=ON, so it is unknown whether its GTIDs show where to continue at another node",
			Action: "follow that node first, so that kingbus learns the setting. Otherwise, " + newHistory,
		}
	}
	return nil
}

// askNode completes the facts of a MariaDB. variables are the rows of SHOW GLOBAL VARIABLES.
func (t *talk) askNode(f *facts, variables [][][]byte) error {
	values := instance.ByName(variables)
	if values["wsrep_on"] == "ON" {
		status, err := query(t.ctx, t.c, instance.ShowGalera)
		if err != nil {
			return fmt.Errorf("ask for the status of Galera: %w", err)
		}
		maps.Copy(values, instance.ByName(status))
	}
	f.node = NodeOf(values)
	f.node.note(f.variables)
	if applied := f.applied.String(); len(applied) <= maxVariableValue {
		f.variables[appliedVariable] = applied
	}
	return nil
}

// peer reports whether the server is another node of the Galera cluster that the stream followed, and
// has the same GTIDs. Positions in the files of one node mean nothing at the other one.
func (s *standing) peer(f *facts) bool {
	followed := NodeFollowed(s.source)
	return f.node.Differs(followed) && f.node.sameCluster(followed) && f.node.Unfit(followed) == nil
}

// checkGalera returns why the stream cannot continue by GTID at a Galera node, or nil.
func checkGalera(f *facts, s standing) error {
	followed := NodeFollowed(s.source)
	// A failed attempt to continue by position has already stored the Node. It has kept the UUID.
	if !f.node.Differs(followed) && !s.other(f) {
		return nil
	}
	if p := f.node.Unfit(followed); p != nil {
		return p
	}
	if lacking := f.lacks(s); s.peer(f) && !lacking.IsEmpty() {
		return &Problem{
			Kind:   KindBehind,
			At:     s.at,
			Reason: "this Galera node lacks transactions that kingbus has, up to " + clip(lacking),
			Action: GaleraBehind,
		}
	}
	return nil
}

// GaleraBehind is the next step for a Galera node that lacks transactions of the stream. It cannot
// replicate them from kingbus, because they have its server_id.
const GaleraBehind = "wait until it has applied them. If Galera did not replicate them, follow the previous node " +
	"again, or see docs/source.md#local-transactions"

// checkCluster refuses a node of another Galera cluster that has the server_id of the source. Both
// clusters may have used the same GTIDs for different transactions.
func checkCluster(f *facts, s standing) error {
	followed := NodeFollowed(s.source)
	if f.serverID != s.source.ServerID || !f.node.Differs(followed) || followed.Cluster == "" ||
		f.node.sameCluster(followed) {
		return nil
	}
	return &Problem{
		Kind: KindOtherSource, Diverged: true,
		Reason: fmt.Sprintf("this server has the server_id of the source, %d, but is not in its Galera cluster, %s: "+
			"the same GTIDs may stand for other transactions", f.serverID, followed.Cluster),
		Action: "follow a node of that cluster. " + ownServerID + ". Otherwise, " + newHistory,
	}
}

// ownServerID is the way on for a server that kingbus cannot tell from the source.
const ownServerID = "If this is another server that has replicated all transactions of the source, give it a " +
	"server_id of its own (SET GLOBAL server_id, and in its configuration): kingbus then continues by GTID"
