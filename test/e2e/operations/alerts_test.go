package operations

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
)

// alert is a rule of monitoring/alerts.yml that has fired.
type alert struct {
	name     string
	critical bool
	at       time.Time // for the first time
}

var (
	sampleLine = regexp.MustCompile(`^(\w+)(?:\{(.*)\})? (\S+)$`)
	firedAlert = regexp.MustCompile(`\{alertname="(\w+)", severity="(\w+)"\} ([0-9.E+]+)`)
)

// alerts runs the shipped rules on the recording, and returns the alerts in the order in which they fire. It leaves
// the input of promtool in a file.
//
// promtool has no query for recorded series. So this is a test that expects no alert, and its failure lists them.
func (r *recording) alerts(t *testing.T, file string) (fired []alert) {
	t.Helper()
	promtool, err := mysqltest.FindPromtool(t.Context(), nil)
	must(t, err)
	path := filepath.Join(product.Root(t), "monitoring", "alerts.yml")
	rules, err := os.ReadFile(path)
	must(t, err)
	type object = map[string]any
	var input []object
	scrapes, step := r.all(), scrapeInterval.String()
	for name, values := range seriesOf(scrapes, r.start, string(rules)) {
		input = append(input, object{"series": name, "values": strings.Join(values, " ")})
	}
	const first = `min by (alertname, severity) (min_over_time(timestamp(ALERTS{alertstate="firing"})[1h:%s]))`
	query := object{
		"eval_time": (time.Duration(len(scrapes)-1) * scrapeInterval).String(),
		"expr":      fmt.Sprintf(first, step),
	}
	text, err := json.MarshalIndent(object{
		"rule_files": []string{path}, "evaluation_interval": step,
		"tests": []object{{"interval": step, "input_series": input, "promql_expr_test": []object{query}}},
	}, "", " ")
	must(t, cmp.Or(err, os.WriteFile(file, text, 0o600)))
	out, failure := exec.Command(promtool[0], append(promtool[1:], "test", "rules", file)...).CombinedOutput()
	_, got, _ := bytes.Cut(out, []byte("got:"))
	for _, m := range firedAlert.FindAllStringSubmatch(string(got), -1) {
		seconds, err := strconv.ParseFloat(m[3], 64)
		must(t, err)
		fired = append(fired, alert{m[1], m[2] == "critical", r.start.Add(time.Duration(seconds) * time.Second)})
	}
	if failure != nil && fired == nil {
		t.Fatalf("promtool: %v: %s", failure, out)
	}
	slices.SortStableFunc(fired, func(a, b alert) int { return a.at.Compare(b.at) })
	return fired
}

// seriesOf returns the series that the rules name, in the notation of promtool. Its clock begins at 0, so timestamps
// become relative to the start.
func seriesOf(scrapes [][]string, start time.Time, rules string) map[string][]string {
	series := map[string][]string{}
	for i, texts := range scrapes {
		for node, text := range texts {
			up := fmt.Sprintln("up", min(1, len(text)))
			for line := range strings.SplitSeq(up+text, "\n") {
				m := sampleLine.FindStringSubmatch(line)
				if m == nil || !strings.Contains(rules, m[1]) {
					continue
				}
				name, value := fmt.Sprintf(`%s{job="kingbus",instance=%q,%s}`, m[1], nodeNames[node], m[2]), m[3]
				number, err := strconv.ParseFloat(value, 64)
				if err == nil && number > 0 && strings.HasSuffix(m[1], "_timestamp_seconds") {
					value = fmt.Sprintf("%.3f", number-float64(start.Unix()))
				}
				if series[name] == nil {
					series[name] = slices.Repeat([]string{"stale"}, len(scrapes))
				}
				series[name][i] = value
			}
		}
	}
	return series
}

// TestRecordedAlerts shows that the oracle sees an alert, and when it fires.
func TestRecordedAlerts(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	const sound, corrupt = "kingbus_cluster_damaged_entries 0\n", "kingbus_cluster_damaged_entries 1\n"
	r := &recording{start: time.Now(), scrapes: [][]string{{sound, sound}, {sound, ""}, {sound, corrupt}}}
	want := []alert{{"KingbusDamage", true, r.start.Add(2 * scrapeInterval)}}
	if got := r.alerts(t, filepath.Join(t.TempDir(), "metrics.json")); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
