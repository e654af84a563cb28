package follow

import "testing"

// TestPasted: a pasted start is stored in the form that earlier releases read.
func TestPasted(t *testing.T) {
	const a, b = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5", "4e11fa47-71ca-11e1-9e33-c80aa9429562:7"
	for text, want := range map[string]string{
		"./binlog.000003": "binlog.000003", "gtid:" + a + `,\n` + b: "gtid:" + a + "," + b,
	} {
		if s, err := (Change{Start: &text}).apply(Setting{}); err != nil || s.Start != want {
			t.Errorf("%s: %q, %v", text, s.Start, err)
		}
	}
	if u, err := ParseUntil("./binlog.000003:5384"); err != nil || u.String() != "binlog.000003:5384" {
		t.Errorf("%v, %v", u, err)
	}
}
