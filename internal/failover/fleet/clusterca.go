package fleet

import (
	"cmp"
	"maps"
	"slices"

	"kingbus/internal/base/input"
	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// NodeCA is what a node reports about the certificate that it shows to replicas.
type NodeCA struct {
	// CA is the fingerprint of the cluster's CA at the node, or "" if it has none that has signed its certificate.
	CA string `json:"ca,omitempty"`
	// Lacks is the node's host for replicas if the certificate was not issued for it.
	Lacks string `json:"lacks,omitempty"`
}

// CAPlan says whether a replica can verify the nodes.
type CAPlan struct {
	// File is zero if it cannot, and why and next then explain that.
	File      roster.CAFile
	why, next string
	// Unknown means that a node has not reported, so that the replica should stay as it is.
	Unknown bool
}

// PlanCA decides for a managed server. st needs instance.Settings.
func (f *Fleet) PlanCA(name string, st instance.State) CAPlan {
	if f.NodeCAs == nil {
		return CAPlan{Unknown: true, why: "the nodes have not reported their CA", next: "check again in some seconds"}
	}
	machine := roster.Machine(st.Variables["hostname"], st.Variables["port"])
	return planCA(f.Now().CAFiles().Of(name, machine), f.NodeCAs())
}

// planCA demands that the CA verifies each node, because a failover connects the replica to the leader, whichever
// node that is. A node is nil if it has not reported.
func planCA(file roster.CAFile, nodes map[string]*NodeCA) CAPlan {
	const see = "see docs/security.md#managed-replicas"
	silent, outdated := "", false
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		switch n := nodes[name]; {
		case n == nil:
			silent = name
		case n.CA == "":
			return CAPlan{why: "the certificate of the node " + name + " is not from the cluster's CA", next: see}
		case n.Lacks != "":
			return CAPlan{
				why:  "the certificate of the node " + name + " is not valid for its address " + n.Lacks,
				next: "run `kingbus node certificate " + input.Shell(n.Lacks) + "` on that node",
			}
		default:
			outdated = outdated || n.CA != file.CA
		}
	}
	switch {
	case outdated:
		return CAPlan{
			why:  "its machine lacks the cluster's present CA, or the server cannot read it",
			next: "run `kingbus server install` there. If that machine has no node, " + see,
		}
	case silent != "":
		return CAPlan{Unknown: true, why: "the node " + silent + " has not reported its certificate", next: "start it"}
	}
	return CAPlan{File: file}
}

// Unverifying returns the finding of a replica that does not verify the nodes, or that tries and fails. Loopback has
// no impostors.
func (f *Fleet) Unverifying(l Listed) health.Findings {
	st := l.Read()
	if st.Channel.Own() && !st.Channel.Connected() && mysqlctl.FailsTLS(st.Channel) { // it still counts as replicating
		return health.Findings{{
			ID: "nodes_untrusted", Server: l.Name, Effects: health.Warning, Goals: []health.Goal{health.Failover},
			Text: "it gets no binlog, because it cannot verify the node: " + st.Channel["Last_IO_Error"],
			Next: "run `kingbus server install` on its machine, which repairs " + mysqlctl.ClusterCA(st.Channel) +
				". If that file is intact, check which host responds at the node's address",
		}}
	}
	if !st.Channel.Own() || mysqlctl.Verifies(st) || lookup.IsLoopback(st.Channel["Source_Host"]) {
		return nil
	}
	plan := f.PlanCA(l.Name, st)
	return health.Findings{{
		ID: "nodes_unverified", Server: l.Name, Effects: health.Remark, Goals: []health.Goal{health.Failover},
		Text: "it does not verify the nodes, because " + cmp.Or(plan.why, "the leader has not turned that on yet"),
		Next: cmp.Or(plan.next, "wait until kingbus follows the source, and the replica has caught up"),
	}}
}
