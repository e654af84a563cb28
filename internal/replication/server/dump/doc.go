// Package dump serves the binlog to one client, from its request (COM_BINLOG_DUMP or
// COM_BINLOG_DUMP_GTID) until one of them disconnects. It needs a connection and a binlog, but no
// session.
//
//	Server   what all dumps share
//	Dump     one dump: finds the place to start, refuses as a source refuses, and says why it ends.
//	         Its hot path, from chunks of the binlog to packets, is in sender.go
//	request  what the client wants, which stays the same
//	place    the place in the binlog that the dump has reached
//	skipped  what the client does not get
//	maria    which transactions a client gets that uses the GTIDs of MariaDB
//	partial  the dump of an account with table grants, which package tablefilter changes
//	unchecked, unpacking  the rows events whose cascades a server must not run again: see cascades.go
//
// Except for the server id, a dump sends the same bytes as MySQL's sql/rpl_binlog_sender.cc. Tests
// compare it with real servers. For the binlog of a MariaDB it follows MariaDB's sql/sql_repl.cc:
// its error texts, and its substitutes for events that a client does not understand. There is one
// difference. If a source does not have some coordinates, they do not exist. If a node does not
// have them, another node may. Error 1236 stops a replica for good, so a node sends it only when it
// is certain. If necessary, it asks the cluster first (seek). Otherwise it waits for a limited
// time, and then sends error 1053, after which the replica tries again.
//
// Whole dumps have the source's own bytes, under the source's file names and positions. The exceptions
// are what MySQL itself generates for the wire (fake ROTATE, heartbeats) or changes there (created
// and end_log_pos of a format description sent from the middle of a file). A replica without GTIDs
// gets format descriptions with kingbus's own server id, so that IGNORE_SERVER_IDS works as it does
// with the source. Servers get the marked rows events of MySQL 9.7 with foreign key checks off.
package dump
