package restore

import (
	"fmt"
	"testing"

	"kingbus/internal/storage/scan"
)

// TestRemoteTables: no filter may leave out a change of a local table.
func TestRemoteTables(t *testing.T) {
	for text, want := range map[string]string{ // alone, the filter, that of a second attempt, and the tables afterwards
		"INSERT INTO far VALUES (1)":                           "false [] [] [d.far]",
		"ALTER TABLE near ADD engine INT":                      "false [] [] [d.far]",
		"ALTER TABLE far ADD engine INT":                       "false [] [] [d.far]",
		"UPDATE far, near SET near.n = 1":                      "true [] [] [d.far]",
		"CREATE TABLE n (engine INT) ENGINE=Spider":            "true [d.n] [] [d.far d.n]",
		"CREATE TABLE n (a TEXT) COMMENT 'ENGINE=S3'":          "false [] [] [d.far]",
		"CREATE OR REPLACE TABLE far (n INT)":                  "true [] [] []",
		"ALTER TABLE far ENGINE InnoDB":                        "true [] [] []",
		"RENAME TABLE far TO n":                                "true [d.far d.n] [] [d.n]",
		"RENAME TABLE far TO n, near TO far":                   "true [] [] [d.far]",
		"ALTER TABLE far EXCHANGE PARTITION p WITH TABLE near": "true [] [] [d.far]",
		"DROP TABLE far":                                       "true [] [d.far] []",
		"DROP TABLE far, near":                                 "true [] [] []",
		"DROP DATABASE d":                                      "true [] [] []",
	} {
		tables := remoteTables{{Schema: "d", Table: "far"}}
		h := tables.follow(&scan.Statement{Schema: "d", Text: text})
		if got := fmt.Sprint(h.alone, h.without, h.orWithout, tables); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
