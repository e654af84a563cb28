package mysqlctl

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// Durable reports whether the binlog and the data of a server agree after a power loss.
func Durable(st instance.State) bool {
	flush := st.Variables["innodb_flush_log_at_trx_commit"]
	return st.Variables["sync_binlog"] == "1" && (flush == "1" || flush == "3")
}

// LoggedIn returns the transactions of a finished binlog file. Each start of a server begins a new file, so one
// process has written all of them. The server answers with an error if it lacks the file, or the next one.
func (c Conn) LoggedIn(ctx context.Context, file string) (gtid.Set, error) {
	next, err := binlog.NextName(file)
	if err != nil {
		return gtid.Set{}, err
	}
	before, err := c.loggedBefore(ctx, file)
	if err != nil {
		return gtid.Set{}, err
	}
	after, err := c.loggedBefore(ctx, next)
	return after.Subtract(before), err
}

func (c Conn) loggedBefore(ctx context.Context, file string) (gtid.Set, error) {
	const columns, kind, info = 6, 2, 5
	events, err := c.rows(ctx, columns, "SHOW BINLOG EVENTS IN "+instance.Literal(file)+" LIMIT 3")
	if err != nil {
		return gtid.Set{}, err
	}
	for _, e := range events {
		if name := string(e[kind]); name == "Previous_gtids" || name == "Gtid_list" {
			return gtid.ParseAnySet(strings.Trim(string(e[info]), "[]"))
		}
	}
	return gtid.Set{}, fmt.Errorf("the binlog file %s does not list the GTIDs before it", file)
}

// FileEnd is how a binlog file ends.
type FileEnd int

// The ends of a binlog file.
const (
	// EndUnknown also stands for a rotation, which says nothing about the end of the process.
	EndUnknown FileEnd = iota
	// EndOpen means that the same process still writes the file.
	EndOpen
	// EndStop is the event of a normal stop, and EndCrash a file without a last event.
	EndStop
	EndCrash
)

// EndOf reads a binlog file from the position of an event to its end. It can wait for a commit.
func (c Conn) EndOf(ctx context.Context, from binlog.Position) (FileEnd, error) {
	const columns, pos, kind, page = 6, 1, 2, 500
	files, err := instance.Column(ctx, c, "SHOW BINARY LOGS")
	switch i := slices.Index(files, from.File); {
	case err != nil || i < 0 || from.Pos == 0:
		return EndUnknown, err
	case i == len(files)-1:
		return EndOpen, nil
	}
	for {
		events, err := c.rows(ctx, columns,
			fmt.Sprintf("SHOW BINLOG EVENTS IN %s FROM %d LIMIT %d", instance.Literal(from.File), from.Pos, page))
		if wire.Alive(err) { // MariaDB does not remove a torn event
			return EndUnknown, nil
		} else if err != nil {
			return EndUnknown, err
		}
		if len(events) == 0 {
			return EndCrash, nil
		}
		last := events[len(events)-1]
		next, _ := strconv.ParseUint(string(last[pos]), 10, 64) // 0 is no progress
		switch name := string(last[kind]); {
		case name == "Stop":
			return EndStop, nil
		case name == "Rotate", len(events) == page && next <= from.Pos:
			return EndUnknown, nil
		case len(events) < page:
			return EndCrash, nil
		}
		from.Pos = next
	}
}

// NonTransactional returns the first tables whose rows outlast a restart, but which cannot roll back. It lacks those
// that the account may not see.
func (c Conn) NonTransactional(ctx context.Context) ([]string, error) {
	return instance.Column(ctx, c, "SELECT CONCAT(table_schema, '.', table_name) AS unrecovered "+
		"FROM information_schema.tables WHERE engine IN "+instance.NonTransactionalEngines+
		" AND table_schema NOT IN "+instance.SystemSchemas+" ORDER BY 1 LIMIT 100")
}

// UseGTID makes the source log a transaction that changes nothing. A server that has become read-only would log it,
// too, so UseGTID asks first.
func (c Conn) UseGTID(ctx context.Context) error {
	st, err := instance.Need(ctx, c, instance.Role)
	if err == nil && st.ReadOnly {
		err = fmt.Errorf("the server %s is read-only", st.UUID)
	}
	if err != nil {
		return err
	}
	return c.exec(ctx, "FLUSH ENGINE LOGS")
}
