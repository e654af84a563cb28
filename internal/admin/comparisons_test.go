package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
)

// comparing is a node with the managed servers a, b and c, whose UUIDs are their names.
type comparing struct {
	*testing.T
	server *Server
	store  *roster.Store
}

func newComparing(t *testing.T) comparing {
	s := newServer(t, sample(), exporter{})
	c := comparing{t, s, s.cfg.Servers.(interface {
		While(func(*roster.Roster) error) *roster.Store
	}).While(func(*roster.Roster) error { return nil })}
	for _, name := range []string{"a", "b", "c"} {
		c.add(name)
	}
	return c
}

func (c comparing) add(name string) {
	server := mysqlctl.Server{Name: name, Host: name, Port: 1, User: "u", UUID: name}
	if err := c.store.AddServer(c.Context(), server); err != nil {
		c.Fatal(err)
	}
}

// changeUUID records a new UUID, as a switch ("adopt") or a new history does.
func (c comparing) changeUUID(how, name string) {
	change := func() error { return c.store.Renew(c.Context(), name+":1", "new-"+name) }
	if how == "adopt" {
		change = func() error {
			return c.store.ChangeServer(c.Context(), name, func(_ *roster.Roster, s *mysqlctl.Server) error {
				s.UUID = "new-" + name
				return nil
			})
		}
	}
	if err := change(); err != nil {
		c.Fatal(err)
	}
}

// begin begins a comparison. The function records it. A table is name=, name! or name?, and "all" makes it full.
func (c comparing) begin(source, replica string) func(tables ...string) string {
	before, t := c.store.Comparisons(), roster.ComparedTables{Source: source, Replica: replica, Began: time.Now()}
	lists := map[byte]*[]string{'=': &t.Equal, '!': &t.Different, '?': &t.Unverified}
	return func(tables ...string) string {
		for _, table := range tables {
			if list := lists[table[len(table)-1]]; list != nil {
				*list = append(*list, table[:len(table)-1])
			}
			t.Full = t.Full || table == "all"
		}
		body, _ := json.Marshal(roster.NewResult(before, t))
		w := send(c.server, "POST", "/api/v1/comparisons", "application/json", string(body))
		if w.Code != http.StatusOK || len(body) > 4096 {
			c.Fatalf("%d bytes: %d %s", len(body), w.Code, w.Body)
		}
		return w.Body.String()
	}
}

// want compares the differences of the servers with those that they should have.
func (c comparing) want(want string) {
	c.Helper()
	var got []string
	for _, server := range c.store.Comparisons() {
		for _, d := range server.Differences {
			got = append(got, server.Server+":"+strings.Join(d.Tables, ","))
		}
	}
	if strings.Join(got, " ") != want {
		c.Errorf("got %q, want %q", got, want)
	}
}

// TestDifferences has the ways in which comparisons begin and end a difference. A step is a source, a replica and the
// tables, or the removal, the return or a new UUID of a server.
func TestDifferences(t *testing.T) {
	for _, tc := range []struct{ steps, want string }{
		{"a b x! y=", "a:x b:x"},
		{"a b x! y!; a b x=", "a:y b:y"},
		{"a b x!; a b y!", "a:x,y b:x,y"},
		{"a b x!; a b all x? y=", "a:x b:x"},
		{"a b x!; a b all y=", ""}, // the table was dropped
		{"a b x!; b a x=", ""},
		{"a b x!; b a y!", "a:x,y b:x,y"},
		{"a b x!; a c all x=", "a:x b:x"},
		{"a b x!; b c all x=", "a:x b:x"},
		{"a b x!; c a all x=", "a:x b:x"},
		{"a b x!; c b all x=", "a:x"},
		{"a b x! y!; c b x=", "a:x,y b:x,y"},
		{"a b x!; c b x=; c a x=", ""},
		{"a b x!; remove b", ""},
		{"a b x!; remove b; a c x=; add b", "a:x b:x"},
		{"a b x!; remove b; a c all x=; add b", "b:x"}, // a is not alone with its rows
		{"a b x!; remove a", "b:x"},
		{"a b x!; remove a; b c x=", ""},
		{"a b x!; remove a; b c x=; add a", "a:x"},
		{"a b x! y!; remove a; c b x=; c b y=; add a", "a:x,y"},
		{"a b x!; adopt b", "a:x b:x"},
		{"a b x!; renew a; renew b", "a:x b:x"},
	} {
		t.Run(tc.steps, func(t *testing.T) {
			c := newComparing(t)
			for step := range strings.SplitSeq(tc.steps, ";") {
				switch words := strings.Fields(step); words[0] {
				case "add":
					c.add(words[1])
				case "adopt", "renew":
					c.changeUUID(words[0], words[1])
				case "remove":
					if err := c.store.RemoveServer(t.Context(), words[1]); err != nil {
						t.Fatal(err)
					}
				default:
					c.begin(words[0], words[1])(words[2:]...)
				}
			}
			c.want(tc.want)
		})
	}
}

// TestOverlappingComparisons: a comparison does not end what another one has found after its beginning.
func TestOverlappingComparisons(t *testing.T) {
	c := newComparing(t)
	c.begin("a", "b")("x!")
	slow := c.begin("a", "b")
	c.begin("a", "b")("x!")
	slow("all", "x=")
	c.want("a:x b:x")
	if w := send(c.server, "POST", api.OpAcceptFinding.Path, "application/json",
		`{"id":"rows_differ","server":"b"}`); w.Code != http.StatusOK {
		t.Errorf("the acceptance at a server that is down: %d %s", w.Code, w.Body)
	}
	c.want("")
}

// TestManyTables: the record cannot name 50,000 tables, so only a comparison of all of them ends it.
func TestManyTables(t *testing.T) {
	c := newComparing(t)
	all := func(result string) (tables []string) {
		for i := range 50_000 {
			tables = append(tables, fmt.Sprint("d.t", i, result))
		}
		return tables
	}
	c.begin("a", "b")(all("!")...)
	c.begin("a", "b")(all("=")[:100]...)
	c.begin("a", "b")(append(all("=")[:100], "all", "d.t200?")...)
	c.want("a: b:")
	if notes := c.begin("a", "b")(append(all("="), "all")...); !strings.Contains(notes, "of b has ended") {
		t.Error(notes)
	}
	c.want("")
}

// TestComparisonEndsDrift: only a full comparison that has passed, and has begun after the failed test, ends it.
func TestComparisonEndsDrift(t *testing.T) {
	c := newComparing(t)
	early := c.begin("a", "b")
	drifts := backups.Drifts{{Server: "b:1", UUID: "b", Found: time.Now().UTC()}}
	if err := c.store.Put(t.Context(), formats.DriftsKey, meta.Encode(drifts)); err != nil {
		t.Fatal(err)
	}
	stored := func() backups.Drift { return backups.ParseDrifts(c.store.Now().Values[formats.DriftsKey])[0] }
	early("all", "x=")
	c.begin("a", "b")("x=")
	c.begin("a", "b")("all", "x?")
	c.begin("a", "c")("all", "x=")
	if !stored().Open() {
		t.Fatalf("got %+v", stored())
	}
	c.begin("a", "b")("all", "x=")
	earlier := backups.Manifest{Began: drifts[0].Found}
	earlier.Server.UUID = "b"
	if d := stored(); d.End != backups.DriftCompared || !d.Doubts(earlier) {
		t.Errorf("got %+v", d)
	}
}

func TestBadComparison(t *testing.T) {
	c := newComparing(t)
	for body, status := range map[string]int{
		`{"source":"a","replica":"a"}`:                              http.StatusBadRequest,
		`{"replica":"b"}`:                                           http.StatusBadRequest,
		`{"source":"a","replica":"b","different":1}`:                http.StatusBadRequest,
		`{"source":"a","replica":"b","tables":["x"]}`:               http.StatusBadRequest,
		`{"source":"a","replica":"d","different":1,"tables":["x"]}`: http.StatusNotFound,
	} {
		if w := send(c.server, "POST", "/api/v1/comparisons", "application/json", body); w.Code != status {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
	c.want("")
}
