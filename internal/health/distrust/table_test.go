package distrust

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/doubtmark"
)

// hour returns a time of the test's day.
func hour(n int) time.Time { return time.Date(2027, 1, 5, n, 0, 0, 0, time.UTC) }

func settings(pairs ...string) Settings {
	values := Settings{}
	for pair := range slices.Chunk(pairs, 2) {
		values[pair[0]] = json.RawMessage(pair[1])
	}
	return values
}

// brief describes the records of a table, with the hours of their intervals.
func brief(t Table) string {
	var all []string
	for _, r := range t.Records {
		end := "open"
		if !r.Open() {
			end = fmt.Sprint(r.Until.Hour())
		}
		all = append(all, fmt.Sprintf("%s %s %v %d-%s", r.Reason, r.UUID, r.Tables, r.Since.Hour(), end))
	}
	return strings.Join(all, "; ")
}

func want(t *testing.T, table Table, text string) {
	t.Helper()
	if got := brief(table); got != text {
		t.Fatalf("got  %s\nwant %s", got, text)
	}
}

const stored = `{"records":[{"id":"A","reason":"compared","uuid":"r","server":"db2","tables":["d.t"],` +
	`"since":"2027-01-05T02:00:00Z","found":"2027-01-05T05:00:00Z","until":"2027-01-05T09:00:00Z",` +
	`"sound":{"other":"2027-01-05T07:00:00Z","s":"2027-01-05T05:00:00Z"}}],"checked":{"r":"2027-01-05T02:00:00Z"}}`

// TestDoubting: a comparison has passed at 2, and has failed at 5. The replica r was repaired at 9.
func TestDoubting(t *testing.T) {
	table := Read(settings(formats.DistrustKey, stored))
	if got := string(table.Encode(hour(23))); got != stored {
		t.Errorf("got %s", got)
	}
	for _, tc := range []struct {
		uuid          string
		source        bool
		taken, moment int
		want          string
	}{
		{"r", false, 1, 1, ""},
		{"r", false, 1, 3, "replay"},
		{"r", false, 3, 3, "own"}, // the difference was found later
		{"r", true, 6, 6, "own"},  // it was promoted
		{"r", false, 9, 20, ""},
		{"s", true, 1, 1, ""},
		{"s", true, 4, 20, "replay"},
		{"s", true, 5, 20, ""},
		{"s", false, 10, 20, ""}, // it has become a replica
		{"other", false, 6, 20, "replay"},
		{"other", false, 7, 20, ""},
		{"never compared", false, 10, 20, "replay"},
		{"", false, 6, 20, "replay"},
		{"", false, 10, 20, ""},
	} {
		got := ""
		taken := Copy{UUID: tc.uuid, Source: tc.source, From: hour(tc.taken), To: hour(tc.taken)}
		for _, d := range table.Doubting(taken) {
			if d.At(hour(tc.moment)) {
				got = "own"
				if d.Bearing == Replay {
					got = "replay"
				}
			}
		}
		if got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
	if len(table.Alias("r", "new").Doubting(Copy{UUID: "new", From: hour(10), To: hour(10)})) > 0 {
		t.Error("a restored server is not known by its new UUID")
	}
	want(t, table.Expire(hour(9)), "compared r [d.t] 2-9")
	want(t, table.Expire(hour(10)), "")
}

// TestOlderNode: a node that knows only the keys begins and ends records, table by table.
func TestOlderNode(t *testing.T) {
	table := Table{}.Check("r", hour(1))
	step := func(at int, pairs ...string) {
		values := settings(pairs...)
		values[formats.DistrustKey] = table.Encode(time.Time{})
		table = Decode(Read(values).Encode(hour(at)))
	}
	differs := func(tables string) string {
		return `[{"id":"x","uuid":"r","other":"s","found":"2027-01-05T03:00:00Z","tables":[` + tables + `]}]`
	}
	step(3, formats.DifferencesKey, differs(`"d.a","d.b"`))
	want(t, table, "compared r [d.a d.b] 1-open")
	step(4, formats.DifferencesKey, differs(`"d.b","d.c"`))
	want(t, table, "compared r [d.a] 1-4; compared r [d.b] 1-open; compared r [d.c] 1-open")
	step(5)
	want(t, table, "compared r [d.a] 1-4; compared r [d.b] 1-5; compared r [d.c] 1-5")

	table = Table{}
	step(1, "server/db2", `{"uuid":"r"}`, "crashed/db2", `"d.a"`, formats.UnsyncedKey, `[{"id":"x","uuid":"r"}]`)
	step(2) // the server has synced without a crash, and was removed
	want(t, table, "crashed r [d.a] 0-open")
	step(3, "server/db2", `{"uuid":"r"}`, "crashed/db2", `""`)
	want(t, table, "crashed r [d.a] 0-3")

	table = Table{}
	const drift = `[{"uuid":"r","since":"2027-01-05T01:00:00Z","found":"2027-01-05T02:00:00Z"`
	step(2, formats.DriftsKey, drift+`}]`)
	want(t, table, "tested r [] 1-open")
	open := table
	step(9, formats.DriftsKey, drift+`,"until":"2027-01-05T05:00:00Z"}]`)
	want(t, table, "tested r [] 1-5")
	table = open
	step(9, formats.DriftsKey, drift+`,"until":"2027-01-05T01:00:00Z"}]`) // the same backup has passed
	want(t, table, "")
}

// TestInherit: a copy gets the doubts of its donor, and loses its own. A mark counts once.
func TestInherit(t *testing.T) {
	mark := doubtmark.Mark{Restored: hour(1), Doubts: []doubtmark.Entry{{Kind: "memory"}}}
	table := Table{}.Add(Table{}.Unrecorded("s", mark, hour(1))[0], hour(1))
	table = table.Suspect(Record{Reason: OwnValues, UUID: "r", Scope: Scope{Tables: []string{"d.t"}}}, hour(2))
	c := Copying{Donor: "s", Source: true, Began: hour(3)}
	table = table.Inherit("r", "db2", c, hour(3)).Inherit("r", "db2", c, hour(4)).Rebuilt("r", c, hour(5))
	want(t, table, "restored s [] 0-open; own_values r [d.t] 2-5; copied r [] 3-open")
	if !table.Open("r")[0].Shares(table.Open("s")[0]) || len(table.Unrecorded("r", mark, hour(6))) > 0 {
		t.Error("the copy does not share the doubt of its donor")
	}
	if len(table.Unrecorded("third", mark, hour(6))) == 0 {
		t.Error("a copy by hand has no doubt")
	}
	table = table.End(func(Record) bool { return true }, hour(7)).Expire(hour(8))
	if len(table.Unrecorded("s", mark, hour(9)))+len(table.Unrecorded("third", mark, hour(9))) > 0 {
		t.Error("the mark brings an ended doubt back")
	}
	if len(table.Unrecorded("", mark, hour(6))) == 0 {
		t.Error("a snapshot from before the end has no doubt")
	}
}

// TestBounded: a full table forgets no doubt.
func TestBounded(t *testing.T) {
	var table Table
	for i := range 2 * maxRecords {
		at := hour(0).Add(time.Duration(i) * time.Hour)
		r := Record{Reason: OwnValues, UUID: fmt.Sprint(i), Until: at.Add(time.Minute)}
		for k := range MaxTables {
			r.Tables = append(r.Tables, fmt.Sprintf("d.%064d", k))
		}
		table = table.Add(r, at)
	}
	value := table.Encode(hour(0))
	if len(value) > maxBytes {
		t.Errorf("it has %d bytes", len(value))
	}
	merged := Decode(value)
	for _, r := range table.Records {
		if len(merged.Doubting(Copy{UUID: r.UUID, From: r.Since, To: r.Since})) == 0 {
			t.Fatalf("the doubt of %s is lost", r.UUID)
		}
	}
}

// TestHourlyJob: a job leaves a record at the replica each hour for a year. No backup between its runs gets a doubt, no
// snapshot during a run loses it, and neither the source nor another table is concerned.
func TestHourlyJob(t *testing.T) {
	var table Table
	var nightly, monthly []Copy
	const hours = 365 * 24
	at := func(n, minute int) time.Time { return hour(n).Add(time.Duration(minute) * time.Minute) }
	for n := range hours {
		r := Record{Reason: OwnValues, UUID: "r", Until: at(n, 5)}
		r.Tables = []string{fmt.Sprint("import.stage", n)}
		table = table.Add(r, at(n, 0))
		if n%24 != 0 {
			continue
		}
		backup := Copy{UUID: "r", From: at(n, 20), To: at(n, 40)}
		nightly = append(nightly[max(0, len(nightly)-13):], backup)
		if n%(30*24) == 0 {
			monthly = append(monthly, backup)
		}
		table = table.Compact(slices.Concat(nightly, monthly))
	}
	if len(table.Records) > maxRecords {
		t.Errorf("it has %d records", len(table.Records))
	}
	table = Decode(table.Encode(hour(hours)))
	for _, c := range slices.Concat(nightly, monthly, []Copy{{UUID: "s", From: hour(0), To: hour(hours)}}) {
		if got := table.Doubting(c); len(got) > 0 {
			t.Fatalf("%+v has the doubt %+v", c, got[0])
		}
	}
	for n := range hours {
		got := table.Doubting(Copy{UUID: "r", From: at(n, 1), To: at(n, 1), Handed: true})
		if len(got) != 1 || !got[0].Has(fmt.Sprint("import.stage", n)) || got[0].Has("shop.orders") {
			t.Fatalf("run %d: got %+v", n, got)
		}
	}
}

func TestConnect(t *testing.T) {
	moves := []Move{{"d.c", "e.d"}, {"d.a", "d.b"}, {"d.B", "d.c"}, {"x.x", "x.y"}}
	for name, want := range map[string]string{
		"d.a": "d.a d.b d.c e.d", "e.d": "d.B d.a d.c e.d", "x.*": "x.*", "d.*": "d.* e.d", "d.other": "d.other",
	} {
		if got := strings.Join(Scope{Tables: []string{name}}.Connect(moves).Tables, " "); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

// FuzzRead: any settings give a table that can be stored and read again.
func FuzzRead(f *testing.F) {
	f.Add(stored, `[{"uuid":"r","other":"s","tables":["d.t"],"more":true}]`)
	f.Add(`null`, `[{"uuid":"r","crash":{"id":"x"},"shown":"n","found":"2027-01-05T02:00:00Z"}]`)
	f.Fuzz(func(t *testing.T, table, list string) {
		values := settings(formats.DistrustKey, table)
		for key := range listKeys {
			values[key] = json.RawMessage(list)
		}
		values[formats.DistrustKey] = Read(values).Encode(hour(12))
		for _, r := range Read(values).Records {
			_ = CopyDoubt{Record: r}.Describe("it")
		}
		if len(Read(values).Records) < len(Decode(values[formats.DistrustKey]).Open("r")) {
			t.Error("a record is lost")
		}
	})
}
