package mysqlctl

import "testing"

func TestOnlyReads(t *testing.T) {
	for text, want := range map[string]bool{
		" (select 1)":                                                     true,
		"/* app:\nshop */ -- why\nSELECT 1":                               true,
		"WITH a AS (SELECT 1) TABLE a":                                    true,
		"WITH a AS (SELECT 1) DELETE FROM b":                              false,
		"/* SELECT */ INSERT INTO a SELECT 1":                             false,
		"/*!50000 INSERT INTO a */ SELECT 1":                              false,
		"SET STATEMENT max_statement_time=60 FOR SELECT 1":                true,
		"/* a */ set statement a=1 for set statement b=2 for (select 1)":  true,
		"SET STATEMENT a='FOR SELECT' /* FOR SELECT */ FOR DELETE FROM b": false,
		"SET STATEMENT a=1 FOR INSERT INTO a SELECT 1 FOR UPDATE":         false,
		"SET STATEMENT a='cut":                                            false,
		"COMMIT":                                                          false,
		"":                                                                false,
	} {
		if onlyReads(text) != want {
			t.Errorf("%q: want %v", text, want)
		}
	}
}
