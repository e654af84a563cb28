package api

import (
	"fmt"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// The operations on the binlog and its readers.
var (
	OpListBinlogs = read[Binlogs]("GET /api/v1/binlogs", "listBinlogs", MayLook,
		"The binlog files")
	OpPurgeBinlogs = exchange[Purge, Purged]("POST /api/v1/binlogs/purge", "purgeBinlogs", MayChange,
		"Remove old binlog files, on all nodes (PURGE BINARY LOGS)",
		takes("a purge request"))
	OpFindPosition = exchange[Find, Place]("POST /api/v1/binlogs/find", "findPosition", MayLook,
		"Find the point in the binlog that a time, a GTID or a position names (SHOW BINARY LOG STATUS FOR)",
		takes("what to find"), largeBody, searchesArchive)
	OpSearchBinlog = lines[search.Request, SearchLine]("POST /api/v1/search", "searchBinlog", MayLook,
		"Find transactions by time, table, kind of change, statement, size or value, the newest first. The read-only "+
			"token gets no statements and rows. To end the search, close the connection",
		takes("a search"), optionalBody, largeBody)
	OpWriteUndoScript = lines[undo.Request, UndoLine]("POST /api/v1/undo", "writeUndoScript", MayRead,
		"Write a script for the mysql client that reverses transactions. Changes nothing. To end the work, close the "+
			"connection",
		takes("what to undo"), largeBody)
	OpDescribeTable = exchange[DescribeTable, TableDescription]("POST /api/v1/undo/table", "describeTable", MayRead,
		"The definition of a table at the source, for `kingbus undo --restore-cascades`. Changes nothing",
		takes("a table"), lasts(describeTime), internal)
	OpDownloadBinlog = file("GET /api/v1/binlogs/{name}", "downloadBinlog",
		"A binlog file with the same content as on a MySQL server. \"current\" is the newest file. The trailer "+
			SizeTrailer+" has the file's size. If the trailer is missing, the file is incomplete")
	OpListSlots = read[[]slot.Status]("GET /api/v1/slots", "listSlots", MayLook,
		"The slots, and the binlog that they keep")
	OpCreateSlot = change[NewSlot]("POST /api/v1/slots", "createSlot", MayChange,
		"Create a slot: a consumer for which kingbus keeps binlog while it is down (CREATE SLOT)",
		takes("a slot"))
	OpDropSlot = action("DELETE /api/v1/slots/{name}", "dropSlot", MayChange,
		"Drop a slot (DROP SLOT)")
	OpListReplicas = read[Replicas]("GET /api/v1/replicas", "listReplicas", MayLook,
		"The clients that read the binlog from this node")
	OpKillReplica = action("DELETE /api/v1/replicas/{session}", "killReplica", MayChange,
		"End the session of a client that reads the binlog (KILL)")
)

// The operations on the archive.
var (
	OpListArchive = read[inspect.Listing]("GET /api/v1/archive", "listArchive", MayLook,
		"The binlog files in the archive")
	OpDownloadArchivedBinlog = file("GET /api/v1/archive/{name}", "downloadArchivedBinlog",
		"A binlog file from the archive, with the same content as on a MySQL server. The trailer "+SizeTrailer+" "+
			"has the file's size. If the trailer is missing, the file is incomplete")
	OpVerifyArchive = lines[None, ArchiveLine]("POST /api/v1/archive/verify", "verifyArchive", MayChange,
		"Read everything in the archive back, and compare it with the binlog of all nodes. The response has lines "+
			"with the progress, and a last line with the result or the error")
	OpUploadArchive = exchange[None, archive.Receipt]("POST /api/v1/archive/upload", "uploadArchive", MayChange,
		"Archive the newest transactions now, before a command reads the archive", lasts(2*UploadTime), internal)
)

// UploadTime limits how long the leader works on OpUploadArchive.
const UploadTime = 10 * time.Second

// SizeTrailer is the HTTP trailer after a binlog file. It has the file's size in bytes.
const SizeTrailer = "Kingbus-Size"

// Binlogs lists the binlog files, oldest first.
type Binlogs struct {
	Files []BinlogFile `json:"files"`
	// Bytes is the total size of the files on the disk.
	Bytes uint64 `json:"bytes"`
	// ArchivedBytes is the total size of the files that are only in the archive.
	ArchivedBytes uint64 `json:"archived_bytes,omitempty"`
	// Purged has the transactions whose files were removed, and are not in the archive.
	Purged gtid.Set `json:"gtid_purged"`
}

// BinlogFile describes a binlog file.
type BinlogFile struct {
	Name string `json:"name"`
	// Size is the size of the file in bytes. For the current file, it is the position after the
	// last committed transaction.
	Size uint64 `json:"size"`
	// FirstEvent and LastEvent are the times of the oldest and the newest event, by the source's
	// clock. The older header that a file has after a change of the source counts as the end of the previous file.
	FirstEvent time.Time `json:"first_event,omitzero"`
	LastEvent  time.Time `json:"last_event,omitzero"`
	// Ended is when the file ended, by kingbus's clock. Retention by age counts from this time.
	Ended time.Time `json:"ended,omitzero"`
	// Current is true for the file that is being written.
	Current bool `json:"current"`
	// Archived is true for a file that is only in the archive. kingbus reads it from there.
	Archived bool `json:"archived,omitempty"`
}

// BinlogFiles describes the files that can be had.
func (st Status) BinlogFiles() []BinlogFile {
	out, files := []BinlogFile{}, st.Stream.All()
	at := func(seconds int64) (t time.Time) {
		if seconds != 0 {
			t = time.Unix(seconds, 0).UTC()
		}
		return t
	}
	var previous stream.Period
	for i, f := range files {
		p := stream.Period{Created: at(int64(f.Created)), Written: at(int64(f.Written)), Ended: at(f.Ended)}
		first, last := p.Events(previous)
		out, previous = append(out, BinlogFile{f.Name, f.Size, first, last, p.Ended, i == len(files)-1, f.Archived}), p
	}
	return out
}

// Purge is the body of a request to remove binlog files. It has To, Before or SecondsAgo.
type Purge struct {
	// To removes all files before this file.
	To string `json:"to,omitempty"`
	// Before removes all files whose events are older than this time, by their timestamps.
	Before time.Time `json:"before,omitzero"`
	// SecondsAgo removes all files that ended at least so long ago, by kingbus's clock.
	SecondsAgo *float64 `json:"seconds_ago,omitempty"`
	// DryRun only reports which files would be removed.
	DryRun bool `json:"dry_run,omitempty"`
}

// Purged lists the files that were removed on all nodes, or would be removed.
type Purged struct {
	Removed []string `json:"removed"`
	// Bytes is the total size of the removed files.
	Bytes uint64 `json:"bytes"`
	// Oldest is the oldest file that remains, or "" if there are no files.
	Oldest string `json:"oldest"`
	// HeldBack is true if fewer files were removed than requested, because a connected replica
	// or a slot still needs the oldest one.
	HeldBack bool `json:"held_back"`
}

// Find is the body of a request to find a point in the binlog. It has exactly one field.
type Find struct {
	// Time selects the position before the first transaction that was committed at this time or later.
	Time time.Time `json:"time,omitzero"`
	// SecondsAgo does the same for the time that was so long ago by kingbus's clock. The clock of
	// the source may differ.
	SecondsAgo *float64 `json:"seconds_ago,omitempty"`
	// GTID selects the position where a transaction begins, such as
	// 3e11fa47-71ca-11e1-9e33-c80aa9429562:23, or 0-1-100 with MariaDB.
	GTID string `json:"gtid,omitempty"`
	// Executed selects the position before the first transaction that is not in the set. A replica
	// with these transactions can continue there. With MariaDB, it is the replica's gtid_slave_pos.
	Executed *gtid.Set `json:"gtid_executed,omitempty"`
	// Position selects the last position at or before a position at which no transaction is open.
	Position *binlog.Position `json:"position,omitempty"`
	// History is the number of the history in which to search. It is needed only for a time or a GTID
	// that several histories have.
	History int `json:"history,omitempty"`
}

// Place is a position in the binlog at which no transaction is open.
type Place struct {
	Position binlog.Position `json:"position"`
	// Executed has the transactions before the position, including those of purged files.
	Executed gtid.Set `json:"gtid_executed"`
	// GTIDPosition is the last transaction of each domain before the position, if the source is a MariaDB. It is
	// the gtid_slave_pos for a replica that begins there.
	GTIDPosition gtid.Position `json:"gtid_position,omitzero"`
	// Committed is the time at which the last transaction before the position was committed at the
	// source.
	Committed time.Time `json:"committed,omitzero"`
}

// NewSlot is the body of a request that creates a slot.
type NewSlot struct {
	Name string `json:"name"`
	// User is the account of the consumer. ServerID is its server id; 0 means any id.
	User     string `json:"user"`
	ServerID uint32 `json:"server_id,omitempty"`
	// File is the oldest binlog file to keep; "" means the current one.
	File string `json:"file,omitempty"`
	// MaxBytes and MaxSeconds limit the binlog that the slot holds back. 0 means 100 GiB and 30
	// days.
	MaxBytes   uint64 `json:"max_bytes,omitempty"`
	MaxSeconds uint64 `json:"max_seconds,omitempty"`
}

// ProgressHeader asks for the progress of a search in the archive, if a request has it with any
// value. The node then sends responses with status 102 before the final one. In these, the header
// has the value "POSITION SIZE FILE".
const ProgressHeader = "Kingbus-Progress"

// ParseProgress parses the value of ProgressHeader in a response.
func ParseProgress(value string) (p catalogue.Progress, err error) {
	_, err = fmt.Sscanf(value, "%d %d %s", &p.Pos, &p.Size, &p.File)
	return p, err
}
