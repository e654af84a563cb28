// Package datacopy recovers the copy of a data directory, and finds its place in the archive. Package backup stores
// the result, and a restore in place replays the binlog on it.
//
// A copy that a user has made, such as a snapshot, takes all of these steps. One that kingbus has made of a server
// takes only the last.
//
//  1. ReadFiles reads what the files show.
//  2. Copy.JudgeFiles compares them with the archive. Nothing has changed up to here.
//  3. Copy.Recover runs the crash recovery, and removes the binlog.
//  4. Copy.Settle finds the GTIDs of the started copy in the archive, and fills their gaps.
//
// The recovery destroys the evidence that the rows may not match the GTIDs. So such a doubt stays in a file of
// the copy.
package datacopy
