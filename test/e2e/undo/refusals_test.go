package undo

import (
	"testing"
)

// refusal is a mistake that the binlog cannot undo completely.
type refusal struct {
	name                  string
	setup, mistake, later string
	plain                 bool
	cause                 []string // what the output must name
}

const (
	statementFormat = "SET binlog_format = STATEMENT; "
	myISAM          = "CREATE TABLE visits (id INT PRIMARY KEY) ENGINE = MyISAM; INSERT INTO visits VALUES (1), (2);"
	trigger         = "CREATE TRIGGER doubles BEFORE INSERT ON orders FOR EACH ROW SET NEW.amount = NEW.amount * 2"
	deleteOrder     = "DELETE FROM orders WHERE id = 1"
)

func (s *site) refusals() []refusal {
	list := []refusal{
		{name: "DROP", mistake: "DROP TABLE orders", cause: []string{"DROP", "orders"}},
		{name: "ALTER", mistake: "ALTER TABLE orders DROP COLUMN note", cause: []string{"ALTER", "orders"}},
		{name: "TRUNCATE", mistake: "TRUNCATE orders", cause: []string{"TRUNCATE", "orders"}},
		{name: "TRUNCATE beside rows", setup: "CREATE TABLE old (id INT)", mistake: deleteOrder + "; TRUNCATE old",
			cause: []string{"TRUNCATE", "old"}},
		{name: "CREATE SELECT", mistake: "CREATE TABLE copy SELECT * FROM orders", cause: []string{"CREATE", "copy"}},
		{name: "statement format", mistake: statementFormat + deleteOrder,
			cause: []string{"statement", "SET GLOBAL binlog_format=ROW"}},
		{name: "mixed format", cause: []string{"statement"}, mistake: "SET binlog_format = MIXED; BEGIN; " +
			"UPDATE orders SET note = LEFT(UUID(), 8); " + deleteOrder + "; COMMIT"},
		{name: "minimal DELETE", mistake: "SET binlog_row_image = MINIMAL; " + deleteOrder,
			cause: []string{"binlog_row_image", "orders"}},
		{name: "minimal UPDATE", mistake: "SET binlog_row_image = MINIMAL; UPDATE orders SET amount = 0",
			cause: []string{"binlog_row_image", "orders"}},
		{name: "no blobs", setup: "ALTER TABLE orders ADD b BLOB; UPDATE orders SET b = 'b'",
			mistake: "SET binlog_row_image = NOBLOB; " + deleteOrder, cause: []string{"binlog_row_image", "orders"}},
		{name: "column replaced", mistake: deleteOrder, later: "ALTER TABLE orders DROP amount, ADD c INT",
			cause: []string{"ALTER", "orders", "--new-table"}},
		{name: "columns of one type swapped", setup: "ALTER TABLE orders ADD tax INT", mistake: deleteOrder,
			later: "ALTER TABLE orders MODIFY amount INT AFTER tax", cause: []string{"ALTER", "orders"}},
		{name: "column added without the binlog", mistake: deleteOrder,
			later: "SET sql_log_bin = 0; ALTER TABLE orders ADD c INT FIRST", cause: []string{"orders"}},
		{name: "table swapped", setup: "CREATE TABLE shadow LIKE orders", mistake: deleteOrder,
			later: "RENAME TABLE orders TO old, shadow TO orders", cause: []string{"RENAME", "orders"}},
		{
			name:    "table truncated",
			mistake: deleteOrder,
			later:   "TRUNCATE orders",
			cause:   []string{"TRUNCATE", "orders"},
		},
		{name: "table dropped", mistake: deleteOrder, later: "DROP TABLE orders", cause: []string{"orders"}},
		{
			name:    "MyISAM",
			setup:   myISAM,
			mistake: "DELETE FROM visits WHERE id = 1",
			cause:   []string{"MyISAM", "visits"},
		},
		{name: "MyISAM beside InnoDB", setup: myISAM, mistake: deleteOrder + "; UPDATE visits SET id = id + 10",
			cause: []string{"MyISAM", "visits"}},
		{name: "trigger with plain SQL", mistake: deleteOrder, plain: true, cause: []string{"trigger", "orders"},
			setup: trigger},
	}
	if s.logsCascades() {
		return list
	}
	cause := []string{"foreign key", "items"}
	return append(list,
		refusal{name: "cascading DELETE", setup: items("ON DELETE CASCADE"), mistake: deleteOrder, cause: cause},
		refusal{name: "SET NULL", setup: items("ON DELETE SET NULL"), mistake: deleteOrder, cause: cause},
		refusal{name: "cascading REPLACE", setup: items("ON DELETE CASCADE"), cause: cause,
			mistake: "REPLACE INTO orders VALUES (1, 'new', 0)"},
		refusal{name: "SET NULL by an UPDATE", setup: items("ON UPDATE SET NULL"), cause: cause,
			mistake: "UPDATE orders SET id = 9 WHERE id = 1"},
		refusal{name: "foreign key dropped", setup: items("ON DELETE CASCADE"), mistake: deleteOrder,
			later: "ALTER TABLE items DROP FOREIGN KEY items_ibfk_1", cause: []string{"items"}},
	)
}

// testRefusals: the command names the cause and the way on, and writes no script. --skip-changed does not
// override that.
func (s *site) testRefusals(t *testing.T) {
	for _, r := range s.refusals() {
		s.example(t, r.name, orders+r.setup, func(e *example) {
			args := client{plain: r.plain}.args(e.write(r.mistake))
			if r.later != "" {
				e.write(r.later)
			}
			e.refused(e.T, args, append(r.cause, "kingbus restore replay HOST --before-gtid", "--backup-gtids")...)
			e.refused(e.T, append(args, "--skip-changed"), r.cause...)
		})
	}
	s.example(t, "nothing to undo", orders, func(e *example) {
		mistake := e.write(deleteOrder)
		unknown := mistake[0].gtid + "000000"
		e.refused(e.T, []string{unknown}, unknown, "kingbus binlog search")
		e.refused(e.T, []string{mistake[0].gtid, unknown}, unknown)
		e.refused(e.T, []string{mistake[0].position + "000000"})
		e.refused(e.T, []string{mistake[0].gtid, "--table", "other"})
		e.refused(e.T, []string{"--table", e.schema + ".orders", "--kind", "update", "--since", "1h"})
		e.refused(e.T, nil)
	})
	s.example(t, "XA that was rolled back", orders, func(e *example) {
		e.refused(e.T, gtids(e.write(xa(e.schema, deleteOrder, "ROLLBACK"))))
	})
	s.example(t, "a filter that matches a statement", orders, func(e *example) {
		e.write(deleteOrder + "; " + statementFormat + "DELETE FROM orders WHERE id = 2")
		e.refused(e.T, []string{"--table", e.schema + ".orders", "--kind", "delete", "--since", "1h"},
			"statement", "kingbus restore")
	})
	s.example(t, "an account that cannot see triggers", orders+trigger, func(e *example) {
		e.refused(e.T, append(gtids(e.write(deleteOrder)), "--plain-sql", "--user", blindUser, "--password-file",
			e.password), "trigger")
	})
}

// xa returns an XA transaction with two phases.
func xa(id, sql, end string) string {
	id = " '" + id + "'"
	return "XA START" + id + "; " + sql + "; XA END" + id + "; XA PREPARE" + id + "; XA " + end + id
}
