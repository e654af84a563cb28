package tablefilter

import (
	"testing"

	"kingbus/internal/mysql/lexer"
)

func harmless() []lexer.TableName {
	return []lexer.TableName{
		{Schema: "percona", Table: "checksums"}, {Schema: "d", Table: "beat"}, {Schema: "d", Table: "a"},
	}
}

func TestHiddenStatements(t *testing.T) {
	const set = "UPDATE beat SET v = "
	for want, list := range map[string][]string{
		":BEGIN :COMMIT": {
			"INSERT INTO mysql.rds_heartbeat2(id, value) values (1,7) ON DUPLICATE KEY UPDATE value = 7",
			"REPLACE INTO `percona`.`checksums` (db, cnt, crc) SELECT 'd', COUNT(*), COALESCE(LOWER(CONV(BIT_XOR(" +
				"CAST(CRC32(CONCAT_WS('#', convert(`v` using utf8mb4), CONCAT(ISNULL(`v`)))) " +
				"AS UNSIGNED)), 10, 16)), 0) " +
				"FROM `d`.`a` FORCE INDEX(`PRIMARY`) WHERE ((`id` >= '1')) AND ((`id` <= '9')) /*checksum chunk*/",
			"DELETE FROM percona.checksums WHERE db = 'f()'", "DELETE FROM beat", "UPDATE IGNORE beat b SET v = @v",
			set + "NAME_CONST('n', 1) + RAND() /* f() */",
		},
		ErrStatement.Error(): {
			"DELETE FROM a", "DELETE FROM h", "DELETE FROM MySQL.t", "DELETE FROM Beat", "DELETE FROM percona.beat",
			"DELETE FROM _beat_new", "UPDATE beat, b SET b.v = 1", "UPDATE beat JOIN b SET b.v = 1",
			"DELETE FROM beat USING b AS beat", "DELETE beat FROM b AS beat", "DELETE FROM beat, b USING beat, b",
			"CREATE TABLE beat SELECT 1", "SELECT mysql.f()", "INSERT INTO beat VALUES (f())",
			set + "f()", set + "f /**/ ()", set + "d.abs(1)", set + "d . abs(1)", set + "d.in(1)", set + "`abs`(1)",
			set + "count (1)", set + "1 /*!50000 + f() */", set + "2abs(1)", set + "(SELECT ABS(f()))", set + "'open",
			set + "MD5('x')", // this server has no such built-in function
		},
	} {
		for _, text := range list {
			if got := texts(t, Config{Grants: granted, Harmless: harmless}, text); got != want {
				t.Errorf("%s: got %q, want %q", text, got, want)
			}
		}
	}
}

// TestUnknownCase: without lower_case_table_names, the filter decides only what does not depend on it.
func TestUnknownCase(t *testing.T) {
	cfg := Config{Grants: GrantsAt([]lexer.TableName{{Schema: "d", Table: "a"}}, ""), Harmless: harmless}
	for text, depends := range map[string]bool{
		"TRUNCATE A": true, "DROP DATABASE D": true, "RENAME TABLE h TO A": true, "DELETE FROM BEAT": true,
		"TRUNCATE a": false, "TRUNCATE H": false, "DROP TABLE A": false, "DELETE FROM A": false,
	} {
		if got := texts(t, cfg, text); (got == ErrCase.Error()) != depends {
			t.Errorf("%s: got %q", text, got)
		}
	}
}
