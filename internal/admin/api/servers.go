package api

import (
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/settings/password"
)

// The operations on MySQL servers.
var (
	OpListServers = read[[]fleet.Listed]("GET /api/v1/servers", "listServers", MayLook,
		"The managed MySQL servers, and their present state")
	OpAddServer = change[mysqlctl.Server]("POST /api/v1/servers", "addServer", MayChange,
		"Add a MySQL server to the managed servers",
		takes("a server"))
	OpRejoinServer = action("POST /api/v1/servers/{name}/rejoin", "rejoinServer", MayChange,
		"Make a managed server a replica of kingbus")
	OpPlanRebuild = read[rejoin.Rebuild]("GET /api/v1/servers/{name}/rebuild", "planRebuild", MayLook,
		"The donor and the warnings of a rebuild, or why it would be refused")
	OpRebuildServer = exchange[RebuildServer, rejoin.Rebuild](
		"POST /api/v1/servers/{name}/rebuild", "rebuildServer", MayChange,
		"Replace all data of a managed server by a copy of another one (CLONE), and make it a replica of kingbus. "+
			"Repeat the request until the response says that it is done",
		takes("the transactions that may get lost"), largeBody, lasts(RewindTime))
	OpRewindServer = exchange[RewindServer, roster.Rewind](
		"POST /api/v1/servers/{name}/rewind", "rewindServer", MayChange,
		"Plan or begin the removal of a managed server's errant transactions. The leader then makes it a replica",
		takes("a rewind"), lasts(RewindTime))
	OpListRewinds = read[[]roster.Rewind]("GET /api/v1/rewinds", "listRewinds", MayLook,
		"The last rewinds, oldest first")
	OpDownloadRewoundTransactions = file("GET /api/v1/rewinds/{id}/binlog", "downloadRewoundTransactions",
		"The transactions that a rewind has removed, as a binlog file")
	OpDownloadErrantTransactions = file("GET /api/v1/servers/{name}/surplus", "downloadErrantTransactions",
		"The errant transactions of a managed server, which kingbus lacks, as a binlog file. The server must be "+
			"read-only. The trailer "+SizeTrailer+" has the file's size. If the trailer is missing, the file is "+
			"incomplete")
	OpChangeServer = change[ChangeServer]("PATCH /api/v1/servers/{name}", "changeServer", MayChange,
		"Change the priority, the password, the CA or the pinned keys of a managed server",
		takes("a change of a server"))
	OpRemoveServer = action("DELETE /api/v1/servers/{name}", "removeServer", MayChange,
		"Remove a MySQL server from the managed servers")
	OpHandOver = exchange[PrepareStop, roster.Handover]("POST /api/v1/handover", "handOver", MayChange,
		"Prepare the stop of a managed server. The source switches over, or ends the sessions of its applications",
		takes("a handover"), lasts(4*time.Minute))
	OpPlanRestore = exchange[PlanRestore, restore.Plan]("POST /api/v1/restore/plan", "planRestore", MayChange,
		"Find a point in time in the binlog, and check that a MySQL server on which a backup was restored can be "+
			"brought to it. Changes nothing",
		takes("a moment and a server"), largeBody, searchesArchive)
	OpRestoreServer = exchange[RestoreServer, restore.Progress]("POST /api/v1/restore", "restoreServer", MayChange,
		"Bring a MySQL server on which a backup was restored to the end of a plan. Repeat the request until the "+
			"answer says that it is done",
		takes("a server to restore"), largeBody, searchesArchive)
)

// The operations that rotate passwords.
var (
	OpReadPasswords = exchange[None, password.Passwords]("POST /api/v1/passwords/read", "readPasswords", MayChange,
		"The accounts of kingbus at the MySQL servers, with the passwords that rotations have set", internal)
	OpAdvanceRotation = change[password.RotationStage]("POST /api/v1/passwords/rotation", "advanceRotation", MayChange,
		"Store a stage of `kingbus server rotate-password`",
		takes("a stage of a rotation"), internal)
	OpKeepBackupPassword = exchange[password.Keep, password.Kept]("POST /api/v1/passwords/backup",
		"keepBackupPassword", MayChange,
		"Store the password of the account for backups, with which the leader compares suspect tables",
		takes("an account"), internal)
)

// ChangeServer changes the priority of a managed server, or the account at it. Missing fields stay as they are.
type ChangeServer struct {
	// Priority is a number from 1 to 100, or "never". A failover prefers a higher number.
	Priority *mysqlctl.Priority `json:"priority,omitempty"`
	// Password is the new password of the managing account. The server must accept it already.
	Password *string `json:"password,omitempty"`
	// CA is the path of a file on each node, with the CAs that may sign the server's certificate.
	CA *string `json:"ca,omitempty"`
	// AcceptKey is the fingerprint of the server's public key from now on. "" forgets the remembered key.
	AcceptKey *string `json:"accept_key,omitempty"`
	// AcceptNextKey is the fingerprint of a key that the server will get. The present key stays valid until
	// the server shows this one. "" withdraws it.
	AcceptNextKey *string `json:"accept_next_key,omitempty"`
}

// PrepareStop names a server that is about to stop.
type PrepareStop struct {
	// Server may be missing if exactly one managed server has an address of the node's machine.
	Server string `json:"server,omitempty"`
}

// RebuildServer allows the loss of data.
type RebuildServer struct {
	// Lose are the transactions that may get lost with the old data of the server: those that
	// kingbus never got. They are in `errant` of the list of servers.
	Lose gtid.Set `json:"lose"`
	// DryRun only returns the plan, or why the rebuild would be refused. It ignores `lose`. The plan has no `from`
	// if the server can rejoin without a copy.
	DryRun bool `json:"dry_run,omitempty"`
	// ForceCopy demands a copy even if the server can replicate. It also makes the server read-only.
	ForceCopy bool `json:"force_copy,omitempty"`
	// Baseline is `baseline` in the response to a dry run. Each request of a forced copy needs the same value.
	Baseline *rejoin.Baseline `json:"baseline,omitempty"`
}

// RewindServer is the body of a request to rewind a server.
type RewindServer struct {
	// Lose are the transactions that may be removed: `gtids` in the response to a dry run.
	Lose gtid.Set `json:"lose,omitzero"`
	// DryRun only returns the plan, or why the rewind would be refused.
	DryRun bool `json:"dry_run,omitempty"`
}

// RewindTime limits a plan, for which the server reads a whole binlog file.
const RewindTime = 2 * time.Minute

// RewindStatus describes the rewinds of the cluster.
type RewindStatus struct {
	// Last is the newest rewind. Its id is the number of all rewinds.
	Last roster.Rewind `json:"last"`
	// Unfinished are the rewinds of managed servers that are in progress, or have failed.
	Unfinished []roster.Rewind `json:"unfinished,omitempty"`
}

// RewindStatusOf returns the status for a list of rewinds, or nil if it is empty.
func RewindStatusOf(list []roster.Rewind) *RewindStatus {
	if len(list) == 0 {
		return nil
	}
	out := &RewindStatus{Last: list[len(list)-1]}
	for _, w := range list {
		if w.Step != roster.RewindDone && w.Step != roster.RewindRebuilt && !w.Unmanaged {
			out.Unfinished = append(out.Unfinished, w)
		}
	}
	return out
}

// RestoredServer is a MySQL server on which a backup was restored, and an account on it.
type RestoredServer struct {
	Host     string `json:"host"`
	Port     uint16 `json:"port"`
	User     string `json:"user"`
	Password string `json:"password,omitempty"`
	// CA is the path of a file that exists on the node. If set, the server's certificate must be
	// signed by a CA in the file.
	CA string `json:"ca,omitempty"`
	// AcceptKeys are fingerprints that a managed server may show besides those that the cluster remembers,
	// with commas between them.
	AcceptKeys string `json:"accept_keys,omitempty"`
	// ReplicateFrom is HOST:PORT at which the server reaches kingbus, if not at the nodes' addresses.
	ReplicateFrom string `json:"replicate_from,omitempty"`
	// History is the number of the history of the moment and of the backup. It is needed only if several
	// histories have the same time or GTIDs.
	History int `json:"history,omitempty"`
}

// PlanRestore is the body of a request for what a restored server will have. It names the moment in
// one way.
type PlanRestore struct {
	Server RestoredServer `json:"server"`
	// Time keeps everything that was committed before this time.
	Time time.Time `json:"time,omitzero"`
	// SecondsAgo does the same for the time that was so long ago by kingbus's clock.
	SecondsAgo *float64 `json:"seconds_ago,omitempty"`
	// BeforeGTID keeps everything before this transaction.
	BeforeGTID string `json:"before_gtid,omitempty"`
	// Latest keeps everything that kingbus has.
	Latest bool `json:"latest,omitempty"`
	// BackupGTIDs is the GTID set of the backup, or "server" to confirm the server's gtid_executed.
	// It is required if the server cannot show that its gtid_executed describes its data.
	BackupGTIDs string `json:"backup_gtids,omitempty"`
	// SkipGTIDs is the GTID set of the transactions that the server leaves out.
	SkipGTIDs string `json:"skip_gtids,omitempty"`
}

// RestoreServer is the body of a request to restore a server.
type RestoreServer struct {
	Server RestoredServer `json:"server"`
	// End is the end of the plan.
	End binlog.Position `json:"end"`
	// Begin starts the replay, or continues an interrupted one. Without it, the request only looks
	// after a running one.
	Begin bool `json:"begin,omitempty"`
	// BackupGTIDs is the same as in the request for the plan. "begin" checks the server with it.
	BackupGTIDs string `json:"backup_gtids,omitempty"`
	// SkipGTIDs is the same as in the request for the plan. Each request needs it.
	SkipGTIDs string `json:"skip_gtids,omitempty"`
	// Doubts are those of the plan that concern rows. The last request stores them in the server.
	Doubts []doubtmark.Entry `json:"doubts,omitempty"`
	// JudgeAfter is that of the plan. With it, the last response has the doubts that only the restored server shows.
	JudgeAfter *gtid.Set `json:"judge_after,omitempty"`
}
