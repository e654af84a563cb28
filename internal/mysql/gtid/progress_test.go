package gtid

import "testing"

// TestParseBinlogState has the variables of MariaDB 11.8 with ten entries.
func TestParseBinlogState(t *testing.T) {
	const state, position = "0-1-8,0-14-5,0-15-4,0-12-7,0-13-6,1-1-5,1-14-2,1-15-1,1-12-4,1-13-3", "0-1-8,1-1-5"
	set, err := ParseBinlogState(state, position)
	if err != nil || set.Position().String() != position || len(set.SIDs()) != 10 {
		t.Fatalf("the set is %s, with the position %s: %v", set, set.Position(), err)
	}
	stored, err := ParseAnySet(set.Line()) // as the record of a switchover has it
	if err != nil || !stored.Position().Equal(set.Position()) {
		t.Errorf("the text of the set has the position %s: %v", stored.Position(), err)
	}
	set, err = ParseBinlogState("0-1-8", "0-1-9,1-1-1") // the server has committed in between
	if err != nil || set.String() != "0-1-9,1-1-1" {
		t.Errorf("the set is %s: %v", set, err)
	}
	for _, bad := range [][2]string{{"x", ""}, {"0-1-8", "0-1-8,0-2-9"}} {
		if _, err := ParseBinlogState(bad[0], bad[1]); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

// TestLaterBackup: nobody can continue at a position from before the backup of a server.
func TestLaterBackup(t *testing.T) {
	var p Progress
	p.Applied.Add(GTID{MariaSID(0, 1), 12})
	if g := (GTID{MariaSID(0, 1), 9}); p.Has(g) {
		t.Errorf("a server without a binlog, at %s, has %s", p.Applied, g)
	}
}

// TestProgress compares the server with the server_id 2 with a set.
func TestProgress(t *testing.T) {
	for _, tc := range []struct{ name, logged, applied, set, lacks, beyond, position string }{
		{"the same", "0-1-9", "0-1-9", "0-1-9", "", "", "0-1-9"},
		{"it lags", "0-1-7", "0-1-7", "0-1-9,1-1-2", "0-1-8-9,1-1-2", "", "0-1-7"},
		{"its own domain", "1-1-5,2-2-3", "1-1-5", "1-1-5,2-2-3", "", "", "1-1-5,2-2-3"},
		{"from a backup", "", "0-1-9", "0-8-5,0-1-9", "", "", "0-1-9"},
		{"from a backup, and it lags", "", "0-1-7", "0-8-5,0-1-9", "0-1-8-9", "", "0-1-7"},
		{"from a backup, and promoted", "0-2-9", "", "0-8-5,0-2-9", "", "", "0-2-9"},
		{"a backup over an old binlog", "0-8-3,0-1-4", "0-1-9", "0-8-5,0-1-9", "", "", "0-1-9"},
		{"a higher number of another server", "", "0-3-12", "0-1-9", "0-1-9", "", "0-3-12"},
		{"it has used its GTIDs again", "0-1-4,0-2-9", "0-1-4", "0-1-6,0-2-9", "0-1-5-6", "", "0-2-9"},
		{"an earlier source", "0-8-5,0-1-9", "0-1-9", "0-1-9", "", "", "0-1-9"},
		{"an earlier source, and a backup", "0-8-5", "0-1-9", "0-1-9", "", "", "0-1-9"},
		{"an earlier source, and its own", "0-8-5,0-1-9,0-2-10", "0-1-9", "0-1-9", "", "0-2-10", "0-2-10"},
		{"its own in between", "0-2-5,0-1-9", "0-1-9", "0-1-9", "", "0-2-5", "0-1-9"},
		{"more of a known source", "0-8-5,0-1-9", "0-1-9", "0-8-3,0-1-9", "", "0-8-4-5", "0-1-9"},
		{"a later source", "0-1-9,0-8-10", "0-8-10", "0-1-9", "", "0-8-10", "0-8-10"},
		{"an unknown domain", "0-1-9,1-8-5", "0-1-9", "0-1-9", "", "1-8-5", "0-1-9,1-8-5"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			parse := func(text string) Set {
				set, err := ParseAnySet(text)
				if err != nil {
					t.Fatal(err)
				}
				return set
			}
			p, set := Progress{parse(tc.logged), parse(tc.applied).Position()}, parse(tc.set)
			got := [3]string{p.Lacks(set).String(), p.Beyond(set, 2).String(), p.Position().String()}
			if want := [3]string{tc.lacks, tc.beyond, tc.position}; got != want {
				t.Errorf("Lacks, Beyond and Position are %q, want %q", got, want)
			}
			if has := p.HasPosition(set.Position()); has != p.Lacks(set).Position().IsEmpty() {
				t.Errorf("HasPosition is %v, and the server lacks %q", has, tc.lacks)
			}
		})
	}
}
