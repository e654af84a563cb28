package instance

import "testing"

func TestPlainType(t *testing.T) {
	for want, spellings := range map[string][]string{
		"int":                {"int", "int(11)"},
		"bigint unsigned":    {"bigint unsigned", "bigint(20) unsigned", "bigint(20) unsigned zerofill"},
		"year":               {"year", "year(4)"},
		"geometrycollection": {"geometrycollection", "geomcollection"},
		"datetime":           {"datetime", "datetime /* mariadb-5.3 */"},
		"timestamp(6)":       {"timestamp(6)", "timestamp(6) /* mariadb-5.3 */"},
		"varchar(10)":        {"varchar(10)", "varchar(10) /*M!100301 COMPRESSED*/"},
		"decimal(10,2)":      {"decimal(10,2)"},
		"enum":               {"enum('a unsigned')", "enum(x'61')"},
	} {
		for _, typ := range spellings {
			if got := plainType(typ); got != want {
				t.Errorf("%s: got %q, want %q", typ, got, want)
			}
		}
	}
}

func TestTransient(t *testing.T) {
	for name, want := range map[string]bool{
		"_t_gho": true, "_t_ghc": true, "_t_20270101_del": true, "__t_new": true, "_t_old": true, "lhmn_t": true,
		"__osc_new_t": true, "#sql-1_2": true, "t_new": false, "_t": false, "_t_newer": false,
	} {
		if transient.MatchString(name) != want {
			t.Errorf("%s should be transient: %v", name, want)
		}
	}
}
