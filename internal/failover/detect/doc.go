// Package detect notices that the source is lost, and collects the facts from which package verdict decides
// whether a failover is safe.
//
// If the leader loses the source, Reach moves leadership to a node that can reach it. If no node can, and the
// verdict has no objection, Reach stores the beginning of a failover. Package switchover carries it out.
//
// The Monitor of each node keeps a watchdog at the source, which tells a crash from a shutdown. unread.go has the
// causes for which the source may have confirmed commits that kingbus has not read.
package detect
