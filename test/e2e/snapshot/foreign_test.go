package snapshot

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"kingbus/test/kit/rig"
)

// refusesOtherTransactions gives a GTID of the source to another transaction, as a test server with the source's
// identity does. A replica that only logs the same transactions differently must pass. The replica stays stopped.
func (s *site) refusesOtherTransactions() {
	const flag, latest = "--in-place", "--to=latest"
	s.query(s.source, "CREATE TABLE d.f (id INT PRIMARY KEY, v TEXT); CREATE TABLE d.filtered LIKE d.f")
	s.awaitReplica()
	differently := "SET GLOBAL binlog_transaction_compression = ON; " +
		"CHANGE REPLICATION FILTER REPLICATE_IGNORE_TABLE = (d.filtered)"
	if s.flavour.MariaDB() {
		differently = "SET GLOBAL log_bin_compress = ON, GLOBAL log_bin_compress_min_len = 10, " +
			"GLOBAL binlog_format = ROW, GLOBAL replicate_ignore_table = 'd.filtered'"
	}
	s.query(s.replica, "STOP REPLICA; SET GLOBAL binlog_row_image = MINIMAL, GLOBAL binlog_checksum = NONE")
	s.query(s.replica, differently)
	s.query(s.source, "BEGIN; INSERT INTO d.filtered VALUES (1, 'a'); DO SLEEP(1); INSERT INTO d.f VALUES (1, 'a'); "+
		"COMMIT; INSERT INTO d.filtered VALUES (2, 'a'); CREATE INDEX i ON d.f (v(1)); "+
		"SET binlog_format = STATEMENT; UPDATE d.f SET v = 'b'; SET binlog_format = ROW; UPDATE d.f SET v = 'c'; "+
		"DO SLEEP(1)")
	s.query(s.replica, "START REPLICA")
	s.awaitReplica()
	s.awaitArchive()
	s.query(s.replica, "STOP REPLICA")
	s.leaves(s.snapshot(s.replica), 0, "to replay", flag, latest, "--dry-run")

	before := s.executed(s.source)
	s.query(s.source, "INSERT INTO d.f VALUES (2, 'of the source')")
	added := s.executed(s.source).Subtract(before)
	reused := added.Last(added.SIDs()[0])
	same := fmt.Sprintf("SET gtid_next = '%s'", reused)
	if s.flavour.MariaDB() {
		same = fmt.Sprintf("SET server_id = %d, gtid_seq_no = %d", s.source.ServerID, reused.GNO)
	}
	s.query(s.replica, "DO SLEEP(1); "+same+"; INSERT INTO d.f VALUES (-2, 'foreign')")
	refusal := fmt.Sprint("other changes under the GTID ", reused)
	s.leaves(s.snapshot(s.replica), 1, refusal, flag, latest)

	if !s.flavour.MariaDB() { // the test server replicates again, so its last transactions fit
		s.query(s.source, strings.Repeat("UPDATE d.f SET v = CONCAT(v, 'd') WHERE id = 1; ", 9))
		s.query(s.replica, "START REPLICA")
		s.awaitReplica()
		s.query(s.replica, "STOP REPLICA")
		s.doubtsWithoutBinlog()
	}
	s.query(s.replica, strings.Repeat("FLUSH LOCAL BINARY LOGS; ", 3)) // the last files have no transaction
	clone := s.snapshot(s.replica)
	files := s.stateOf(clone)
	rig.Wants(s.T, s.run(1, "backup", "create", "--from-dir", clone), refusal, "the last copy")
	if !maps.Equal(files, s.stateOf(clone)) {
		s.Error("the refused backup has changed the clone")
	}
}

// doubtsWithoutBinlog restores a snapshot of the source that cannot be compared with the archive.
func (s *site) doubtsWithoutBinlog() {
	s.query(s.source, "FLUSH LOCAL BINARY LOGS") // InnoDB gets all GTIDs, so that they have no gap
	s.awaitArchive()
	clone := s.snapshot(s.source)
	logs, err := s.source.BinlogFiles(s.Context())
	s.must(err)
	s.must(os.Remove(filepath.Join(clone, strings.TrimRight(logs[0].Name, "0123456789")+"index")))
	rig.Wants(s.T, s.run(9, "restore", "into", clone, "--in-place", "--to=latest"), "lacks its binlog files")
}
