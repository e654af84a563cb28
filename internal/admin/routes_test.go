package admin

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRecordedRoutes: no route changes its operationId or the rights that it needs. The rights in
// testdata/routes.txt are those of 0.3.0. Add the line of a new route by hand.
func TestRecordedRoutes(t *testing.T) {
	text, err := os.ReadFile("testdata/routes.txt")
	if err != nil {
		t.Fatal(err)
	}
	recorded := strings.Split(strings.TrimSpace(string(text)), "\n")
	names := map[rights]string{mayNothing: "nothing", mayLook: "look", mayRead: "read", mayChange: "change"}
	s := newServer(t, sample(), exporter{})
	for _, r := range slices.Concat(s.routes(nil), s.pages()) {
		line := fmt.Sprintf("%s %s %s %s", r.method, r.path, r.id, names[r.needs])
		if i := slices.Index(recorded, line); i >= 0 {
			recorded = slices.Delete(recorded, i, i+1)
		} else {
			t.Errorf("not recorded: %s", line)
		}
	}
	for _, line := range recorded {
		t.Errorf("recorded, but missing: %s", line)
	}
}

// TestOperations: each operation has an id of its own, and declares the parameters that its summary
// names.
func TestOperations(t *testing.T) {
	identifier, named := regexp.MustCompile(`^[a-z][A-Za-z]+$`), regexp.MustCompile(`[?&](\w+)=`)
	seen := map[string]bool{}
	for _, r := range testRoutes(t) {
		if seen[r.id] || !identifier.MatchString(r.id) {
			t.Errorf("%s %s has the id %q", r.method, r.path, r.id)
		}
		seen[r.id] = true
		q, _ := r.takes.(query)
		for _, m := range named.FindAllStringSubmatch(r.does, -1) {
			if !slices.ContainsFunc(q, func(p parameter) bool { return p.name == m[1] }) {
				t.Errorf("%s does not declare %s", r.id, m[1])
			}
		}
	}
}
