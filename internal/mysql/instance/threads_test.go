package instance

import "testing"

func TestWithoutData(t *testing.T) {
	const worker = "Worker 1 failed executing transaction 'ab-cd:7' at source log b.1, end_log_pos 9; "
	for _, tc := range [][3]string{
		{
			"1062", worker + "Could not execute Write_rows event on table d.t; Duplicate entry 'secret' for key 'a'",
			"error 1062 (duplicate key) in table d.t at transaction ab-cd:7",
		},
		{
			"1032", "Could not execute Update_rows_v1 event on table d.t; Can't find record in 't'",
			"error 1032 (row not found) in table d.t",
		},
		{
			"9", worker + "Error 'x' on query. Query: 'DO \"Could not execute a event on table secret;\"'",
			"error 9 at transaction ab-cd:7",
		},
	} {
		if got := withoutData(tc[0], tc[1]); got != tc[2] {
			t.Errorf("got %q, want %q", got, tc[2])
		}
	}
}
