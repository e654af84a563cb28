// Package cluster implements the Raft group that stores the log. One goroutine appends to the log
// (append.go), and one applies committed entries (apply.go). go.etcd.io/raft runs on the goroutine
// that has something for it, on one at a time (loop.go). That goroutine also writes and applies small
// entries, if the two others are idle (drive.go).
//
// The Raft log is the store. The append goroutine writes a payload once, together with its Raft
// entry. The Raft library sees only a handle of 24 bytes (handle.go), so it copies no payload.
// Committed entries go to a StateMachine in the order of the log, with their locations on disk.
//
// The steps of a proposal:
//
//  1. Propose waits until the bytes in flight are below their limit, and stages the payload.
//  2. Raft gets the handle.
//  3. The append goroutine writes everything that has arrived, syncs once, and answers.
//  4. Raft commits.
//  5. The apply goroutine gives the payload to the state machine. Its bytes are no longer in
//     flight.
//
// A start reads the newest checkpoint at or below the persisted commit index, replays the committed
// entries after it, and starts Raft.
//
// Each node opens connections to its peers and sends over them (peers.go, sender.go), with the
// payloads in place of the handles. It receives over the connections that the peers have opened
// (receive.go). The membership changes by entries of the log (membership.go, members.go).
//
// A follower learns from the next entries what is committed, and applies it then. If none follow,
// or if a reader waits for entries on the follower, the leader tells it earlier. While small
// entries follow each other closely, a follower that the majority does not need gets several of them in
// one message (announce.go).
//
// # Getting entries
//
// Each of these words means one way in which a node gets entries that it lacks:
//
//	catch up  get everything that is missing from peers, while this node runs no Raft (catchup.go)
//	fetch     a step of catching up: copy entries from the log of a peer (fetch.go)
//	reset     a step of catching up if no peer has the entries that follow the log of this node:
//	          begin a new log, with the state of a peer (reset.go)
//	regain    catch up after this node has lost entries that it had acknowledged, through damage or
//	          because its folder is an old copy. Only a leader that has a majority without this
//	          node can help (damage.go, lostvote.go)
//	repair    overwrite one damaged entry with that of a peer, while the node runs (repair.go)
//	recover   begin a new cluster with the log of this node, because too many others are lost for
//	          good: kingbus recover (recover.go)
//
// # Durability
//
// Nothing is acknowledged before it is synced. Appending is strictly write, sync, write, sync.
// After a failed sync, the process stops. Only an append that finds the disk full waits for space.
// Term and vote take effect once they are on disk, and a candidate requests votes only then.
//
// A checkpoint has the state after applied entries only. It is taken when the last entry of a
// segment is applied, and saved when the persisted commit index has passed it. In a cluster with
// one voter, the rest of the log is committed as soon as the node leads again.
//
// A payload is immutable from its proposal on, and shared. Its buffer is reused only if the payload
// has left the tail of package stream, no reader ever got it from there, and no sender is sending
// it.
//
// # Members
//
// A Raft id belongs to a data folder, never to a name. A node with an empty folder is a new node,
// and joins as a learner. Removed ids never come back. Only one member changes at a time, without
// joint consensus.
//
// A node bootstraps a cluster only if its settings name no other node, or if all initial members
// have said that they belong to no cluster. The one with the lowest name does it. All others get
// everything from it, as any new node does.
//
// Every leader is elected by the present voters. A leader proposes a membership change only after
// it has applied the previous one. So a change in a log proves that the previous change is
// committed. A start relies on that (provenCommitted), because the commit index is persisted up to
// a second late. After each change of the voters, the leader commits one more change, which changes
// nothing (settle). Any node that can be elected then knows the voters. Only after that is the
// operator told that a node was promoted or removed, and only after that do the others refuse a
// removed node.
//
// A member may move to another address, and the log gets new addresses only while there is a
// leader. So a node tries several: the one that the member named in its last call, the one that it
// named to other nodes, the one in the log, and the one in --initial-cluster.
//
// # Nodes that cannot do their part
//
// If the leader's process ends, the others elect another leader without waiting for an election timeout
// (deadleader.go).
//
// A leader that cannot acknowledge gives up leadership. If its disk is full, or has not finished an
// operation for four election timeouts, it hands over to a node whose disk responds. Raft alone
// would keep it, because heartbeats need no disk. It also hands over if its heartbeats reach the
// other nodes, and its entries do not (stall.go).
//
// A node that lacks entries takes no part in Raft: it cannot acknowledge entries, so its vote would
// not help to commit. It gets committed entries and the state after them from any peer, into its
// own log, and starts Raft again (catchup.go). Raft's snapshots are not used. The node keeps every
// entry that it may have acknowledged. If it has to reset its log, the new log extends past those
// entries before Raft starts. Meanwhile the node serves what it has. If the leader dies and no
// majority remains without that node, the cluster waits until the node has caught up.
//
// A node that knows of lost entries does not vote. An old copy of a data folder, or a disk that
// loses synced writes, is detected if the leader to which the node acknowledged the lost entries
// still leads: its heartbeats show how far the node had acknowledged the log. The node then stops
// Raft, and gets the entries from a leader that has a majority without it. Such a heartbeat may be
// forged, so the node stores nothing of it. If it finds no such leader for a while, it continues with
// what it has. Until it has the lost entries, it votes only for nodes that have them (lostvote.go). If
// that leader is gone, an old copy is not detected, and its vote can elect a leader that lacks committed
// entries.
//
// Damage to an entry is repaired in place, with the entry of a peer, also during a start. If that
// is not possible, a start uses only the log before the damage, and the node fetches the rest from
// a leader that has a majority without it (damage.go). The damaged log stays on the disk until that
// leader has answered, because kingbus recover may need it. A node without peers refuses to start.
//
// # Formats
//
// The cluster writes the highest format that all members know, unless an operator holds the upgrade
// at an older one. It never returns to a lower format. A node that does not know the cluster's format
// is refused. A node that cannot interpret an entry stops, and never skips the entry. A node
// reads all older formats, but writes only those from its floor on (floor.go).
package cluster
