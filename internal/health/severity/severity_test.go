package severity

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/health"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// matches returns the first group of each match.
func matches(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

func allRows() []Row { return slices.Concat(clusterRows, roleRows, serverRows, eventRows) }

// TestRows: each code has one row with a sentence.
func TestRows(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range allRows() {
		if seen[r.Code] || len(strings.Fields(r.Text)) < 3 {
			t.Errorf("the row %+v is repeated or invalid", r)
		}
		seen[r.Code] = true
	}
	for _, code := range matches(`(?m)^### (.+)`, read(t, "docs/findings.md")) {
		if !seen[code] {
			t.Errorf("%s needs a row in table.go", code)
		}
	}
}

// TestAlerts: an alert has the level of each code that it selects, or to which it links.
func TestAlerts(t *testing.T) {
	unnamed := map[string][]string{
		"KingbusWritesBlocked": {"writes_blocked"}, "KingbusWritesUnsteady": {"writes_unknown"},
		"KingbusCommitsUnprotected": {"loss_possible"}, "KingbusNoLeader": {"no_leader"},
		"KingbusSourceLost": {"not_connected"}, "KingbusSourceNeedsFailover": {"failover_declined"},
		"KingbusFailoverHappened": {"failover_done"}, "KingbusReplicasHoldCommits": {"replicas_hold_commits"},
		"KingbusCertificateEnds": {"node_certificate_expires"},
	}
	for _, alert := range strings.Split(read(t, "monitoring/alerts.yml"), "- alert: ")[1:] {
		name, level := strings.Fields(alert)[0], matches(`severity: (\w+)`, alert)[0]
		patterns := append(matches(`(?:findings\.md#|code=~?")([a-z_|.+]+)"`, alert), unnamed[name]...)
		delete(unnamed, name)
		if name == "KingbusDiskFilling" { // a forecast, which links to disk_full only for the fix
			patterns = []string{"node_disk_low"}
		}
		selected := regexp.MustCompile("^(" + strings.Join(patterns, "|") + ")$")
		for _, r := range allRows() {
			excluded := r.Code == "voter_unknown" && strings.Contains(alert, `unknown="false"`)
			if selected.MatchString(r.Code) && !excluded && r.Level != level {
				t.Errorf("%s is %s, but %s is %s", name, level, r.Code, r.Level)
			}
		}
	}
	if len(unnamed) > 0 {
		t.Errorf("alerts.yml lacks %v", unnamed)
	}
}

func TestRoles(t *testing.T) {
	for want, goals := range map[string][]health.Goal{Warning: {health.Failover}, Info: health.Goals()} {
		if got := LevelOf(health.Finding{ID: health.SemiSyncPlugin, Goals: goals}); got != want {
			t.Errorf("with the goals %v: got %s, want %s", goals, got, want)
		}
	}
}
