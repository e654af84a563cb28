package instance

import (
	"regexp"
	"strconv"
)

// Threads describes the two threads of a server's default replication channel.
type Threads struct {
	// Receiving is also true while the receiver connects.
	Receiving bool `json:"receiving"`
	Applying  bool `json:"applying"`
	// LagSeconds is Seconds_Behind_Source. It is missing if the server does not know it.
	LagSeconds *uint64 `json:"lag_seconds,omitempty"`
	// ReceiverError is the last error of a receiver that has no connection.
	ReceiverError string `json:"receiver_error,omitempty"`
	// ApplierError has the number of the error that has stopped the applier, and the table and the
	// transaction if the server names them. The server's own text can contain rows, which a client with
	// the read-only token must not see.
	ApplierError string `json:"applier_error,omitempty"`
}

// Threads returns the threads of the channel, or nil if there is no channel.
func (c Channel) Threads() *Threads {
	if c == nil {
		return nil
	}
	// The receiver shows "Connecting" while it fails over to another node. MariaDB then shows "Preparing".
	receiver := c["Replica_IO_Running"]
	t := &Threads{
		Receiving: receiver == "Yes" || receiver == "Connecting" || receiver == "Preparing",
		Applying:  c["Replica_SQL_Running"] == "Yes",
	}
	if lag, err := strconv.ParseUint(c["Seconds_Behind_Source"], 10, 64); err == nil {
		t.LagSeconds = &lag
	}
	if receiver != "Yes" {
		t.ReceiverError = c["Last_IO_Error"]
	}
	if number := c["Last_SQL_Errno"]; !t.Applying && number != "" && number != "0" {
		t.ApplierError = withoutData(number, c["Last_SQL_Error"])
	}
	return t
}

// The parts of an applier's error that come before any statement or row.
var (
	failedTransaction = regexp.MustCompile(`^[^']*failed executing transaction '([\w:-]+)'`)
	failedTable       = regexp.MustCompile(
		`^(?:[^']*failed executing transaction '[\w:-]+')?[^']*?Could not execute \w+ event on table ([^;']+);`)
)

// withoutData describes an error of the applier.
func withoutData(number, text string) string {
	out := "error " + number
	if name := map[string]string{
		"1032": "row not found", "1049": "unknown database", "1050": "table exists", "1054": "unknown column",
		"1062": "duplicate key", "1114": "table is full", "1146": "no such table", "1205": "lock wait timeout",
		"1396": "account statement failed", "1452": "foreign key",
	}[number]; name != "" {
		out += " (" + name + ")"
	}
	if found := failedTable.FindStringSubmatch(text); found != nil {
		out += " in table " + found[1]
	}
	if found := failedTransaction.FindStringSubmatch(text); found != nil {
		out += " at transaction " + found[1]
	}
	return out
}
