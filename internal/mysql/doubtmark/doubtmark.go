// Package doubtmark stores the doubts of a restore in the restored server, so that they follow its data.
//
// The mark is the empty table mysql.kingbus_doubts. It is written without the binlog, so it has no GTID, and no
// replica gets it. Comparisons and backup tests leave out the schema mysql. A clone, a snapshot and a backup of the
// server carry the mark, as they carry the doubtful rows.
//
// The comments of the table's columns hold a Mark, as JSON in base64. Rows would need SELECT, which the managing
// account lacks. It reads definitions with REFERENCES. An account without any privilege on the table sees no mark.
package doubtmark

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

// Mark has the doubts with which a server was restored. The zero value means that there is no mark.
type Mark struct {
	// Restored is when the restore ended. It identifies the mark, so servers with the same time share its doubts.
	Restored time.Time `json:"restored"`
	Doubts   []Entry   `json:"doubts"`
}

// Entry is one reason why tables may be wrong.
type Entry struct {
	// Kind is the code that --despite accepts, or distrust.RepairKind.
	Kind string `json:"kind"`
	// Tables is empty if any table may be wrong. A name without a table means a whole database.
	Tables []lexer.TableName `json:"tables,omitempty"`
}

// Table is the name of the mark, for SQL and for messages.
const Table = "mysql." + name

const (
	name = "kingbus_doubts"
	// A comment has up to 1,024 characters, and a definition of MariaDB up to 64 KiB.
	perColumn, mostColumns = 1000, 32
)

// Read returns the mark of a server. It waits for no commit.
func Read(ctx context.Context, c instance.Querier) (Mark, error) {
	parts, err := instance.Column(ctx, c, "SELECT column_comment FROM information_schema.columns "+
		"WHERE table_schema = 'mysql' AND table_name = '"+name+"' ORDER BY ordinal_position")
	if err != nil {
		return Mark{}, fmt.Errorf("read %s: %w", Table, err)
	}
	if len(parts) == 0 {
		return Mark{}, nil
	}
	return decode(strings.Join(parts, ""))
}

// Write replaces the mark of a server. A mark without doubts removes it. The server must be writable, and the
// session keeps sql_log_bin = 0.
func Write(ctx context.Context, c instance.Querier, m Mark) error {
	for _, statement := range Statements(m) {
		if _, err := c.Query(ctx, statement); err != nil {
			return fmt.Errorf("write %s: %w", Table, err)
		}
	}
	return nil
}

// Statements returns what Write runs.
func Statements(m Mark) []string {
	statements := []string{"SET sql_log_bin = 0", "DROP TABLE IF EXISTS " + Table}
	if len(m.Doubts) == 0 {
		return statements
	}
	var columns []string
	for part := range slices.Chunk([]byte(encode(m)), perColumn) {
		columns = append(columns, fmt.Sprintf("part%d TINYINT NOT NULL COMMENT '%s'", len(columns), part))
	}
	return append(statements, "CREATE TABLE "+Table+" ("+strings.Join(columns, ", ")+", PRIMARY KEY (part0)) "+
		"ENGINE=InnoDB COMMENT 'kingbus has restored this server with doubts'")
}

// encode returns the text of a mark. If there are too many tables to name, each doubt concerns any table.
func encode(m Mark) string {
	data, _ := json.Marshal(m) // it fails only for years after 9999
	if base64.StdEncoding.EncodedLen(len(data)) > perColumn*mostColumns {
		short := Mark{Restored: m.Restored}
		for _, d := range m.Doubts {
			if !slices.ContainsFunc(short.Doubts, func(had Entry) bool { return had.Kind == d.Kind }) {
				short.Doubts = append(short.Doubts, Entry{Kind: d.Kind})
			}
		}
		data, _ = json.Marshal(short)
	}
	return base64.StdEncoding.EncodeToString(data)
}

func decode(text string) (m Mark, err error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err == nil {
		err = json.Unmarshal(data, &m)
	}
	if err != nil || len(m.Doubts) == 0 {
		return Mark{}, fmt.Errorf("the table %s is not as a restore leaves it, so it is unknown which tables may be "+
			"wrong: compare the server with the source, and drop that table with sql_log_bin = 0", Table)
	}
	return m, nil
}
