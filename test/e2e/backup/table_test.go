package backup

import (
	"fmt"
	"slices"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestTable runs the command. Package table tests the copy on each server.
func TestTable(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := newSite(t, mysqltest.MySQL84, "file://"+t.TempDir())
	s.query(s.source, "CREATE DATABASE shop; CREATE TABLE shop.orders (f FLOAT); INSERT INTO shop.orders VALUES (1)")
	s.create(s.source)
	restore := func(code int, args ...string) string {
		return s.run(code, nil, slices.Concat(
			[]string{"restore", "--server", s.source.Addr(), "--work-dir", s.work}, s.login, args)...)
	}
	rig.Wants(t, restore(2, "--table", "shop.orders"), "give --yes")
	rig.Wants(t, restore(1, "--table", "shop.orders", "--yes"), "never replaces a table")
	rig.Wants(t, restore(1, "--table", "shop.order", "--yes"), "no DROP or TRUNCATE of shop.order.")

	s.query(s.source, "INSERT INTO shop.orders VALUES (1234567); TRUNCATE shop.orders")
	rig.Wants(t, restore(0, "--table", "shop.orders", "--as", "old", "--yes"), "TRUNCATE shop.orders", "rows: 2")
	// MySQL logs the DROP of a MyISAM table before that of its database.
	s.query(s.source, "ALTER TABLE shop.old ENGINE = MyISAM; INSERT INTO shop.orders VALUES (3); DROP DATABASE shop")
	out, err := s.node.Run(slices.Concat(
		[]string{"restore", "--table", "shop.*", "--dry-run", "--mysqld", s.mysqld}, s.login, s.archive)...)
	s.must(err)
	rig.Wants(t, out, "DROP DATABASE shop", "nothing was restored")
	rig.Wants(t, restore(0, "--table", "shop.*", "--yes"), "database shop")
	got := s.query(s.source, "SELECT SUM(f DIV 1) FROM shop.old UNION ALL SELECT SUM(f DIV 1) FROM shop.orders")
	if fmt.Sprint(got) != "[[1234568] [3]]" {
		t.Errorf("the sums are %v", got)
	}
}
