// Package switchover moves the role of the source to another MySQL server. An operator begins such a switch with
// Commands, or package detect does. Between two switches, the leader does the chores of upkeep.go.
//
// The settings of the cluster contain the managed MySQL servers, and the current or last switch.
// The leader carries out a switch step by step. It saves each step in the settings before it begins
// the step, and every step may be repeated. So after a change of the leader, the new one continues
// where the old one stopped.
//
// One MySQL server accepts writes. Each managed server starts read-only, and only the leader makes
// one writable (mysqlctl.Conn.Open). A leader may not have noticed that it is no longer the leader, and
// the network may deliver its statement late. So the leader asks a majority before it changes a
// server. The server itself refuses the statement after 5 s, or if read_only has changed in the
// meantime. A server that could not be fenced stays in the settings until it has become read-only.
// During a failover, kingbus refuses START REPLICA. Otherwise, it would follow the lost source
// again, and acknowledge commits that the new source lacks.
//
// An old source confirms nothing that the new one lacks. Some statements commit on a read-only
// server, such as XA COMMIT. So a switch ends the link to the old source, and then reads its
// transactions once more before it promotes the new one. To disable semi-sync confirms all commits
// that wait. So kingbus first ends the connections of the clients, and lets no new write begin
// (mysqlctl.Conn.Shut). verdict.Exception has the cases that remain.
//
// A fence may arrive after a promotion of the same server. The server then refuses to disable semi-sync
// (mysqlctl.Conn.SemiSyncOff). The other statements of a fence confirm nothing, and the leader reverts
// them (mysqlctl.Conn.Reopen).
//
// A statement that has timed out can still take effect. So a move to another node sends its stop and its start
// together (mysqlctl.Conn.Move). The reversal of a promotion first ends the session of that promotion
// (mysqlctl.Conn.Claim), and resume.go repeats a reversal that has failed.
//
// The new server of a failover may skip syncs while it catches up. The settings record that first. No
// server with such a record is promoted before the same process has synced its logs (fleet.Syncs.Resync).
package switchover
