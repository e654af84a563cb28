package admin

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/budget"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/replication/meter"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/upload"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
)

// metricFamily is a metric as Prometheus sees it.
type metricFamily struct {
	name, kind, help string
	labels           []string
}

// metrics has metrics by name.
type metrics map[string]metricFamily

// full returns a status in which every metric has a value.
func full() api.Status {
	st, at := sample(), binlog.Position{File: "b.000002", Pos: 400}
	st.Source.Received, st.Source.Proposed, st.Source.Coordinates, st.Source.Behind = at, at, at, new(1.5)
	st.Source.SemiSync.Last, st.Source.Kept = at, &source.Kept{Seconds: 3600}
	st.Certificates = []api.Certificate{{To: "replicas", NotAfter: time.Unix(5e9, 0)}}
	st.Replicas[0].Acknowledged = at
	st.Source.Facts = &verdict.Facts{Linked: true, Managed: true, Backlog: &verdict.Backlog{Server: "db2"}}
	st.Port = new(primaryproxy.New(primaryproxy.Config{}).Status())
	st.Memory = budget.New(0).Status()
	st.Archive = &upload.Status{Backups: &backups.Summary{Count: 1, Test: &backups.Result{}}}
	return st
}

// gather returns all of kingbus's own metrics, as in a scrape: those of a Status and those of
// package meter.
func gather(t *testing.T) metrics {
	t.Helper()
	m := meter.New(meter.Config{})
	var set hook.Set
	m.Observe(&set)
	dump := &hook.Dump{ServerID: 12}
	sent, err := set.Transmit[0].Start(dump)
	if err == nil {
		err = sent.AfterSend(dump, &hook.Sending{Asked: true})
	}
	if err != nil {
		t.Fatal(err)
	}
	sent.AfterAck(dump, binlog.Position{})
	described := map[string]bool{}
	registry := prometheus.NewPedanticRegistry()
	s := newServer(t, full(), exporter{})
	s.cfg.Maintenance = func() roster.Maintenance { return roster.Maintenance{Node: full().Cluster.Members[0].Name} }
	for _, c := range []prometheus.Collector{collector{s}, m} {
		if err := registry.Register(c); err != nil {
			t.Fatal(err)
		}
		descs := make(chan *prometheus.Desc, 1000)
		c.Describe(descs)
		close(descs)
		for d := range descs {
			described[regexp.MustCompile(`fqName: "([^"]+)"`).FindStringSubmatch(d.String())[1]] = true
		}
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := metrics{}
	for _, f := range families {
		m := metricFamily{name: f.GetName(), kind: strings.ToLower(f.GetType().String()), help: f.GetHelp()}
		for _, l := range f.GetMetric()[0].GetLabel() {
			m.labels = append(m.labels, l.GetName())
		}
		out[m.name] = m
		delete(described, m.name)
	}
	if len(described) > 0 || len(out) < 80 {
		t.Fatalf("%d metrics have a value, and none have %v", len(out), described)
	}
	problems, err := promlint.NewWithMetricFamilies(families).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	return out
}

// TestMetricsPage: docs/metrics.md lists all metrics.
func TestMetricsPage(t *testing.T) {
	all := gather(t)
	var names []string
	for name := range all {
		names = append(names, name)
	}
	slices.Sort(names)
	var b strings.Builder
	b.WriteString(
		"# Metrics\n\nThese are kingbus's metrics at `/metrics`. Go's own metrics begin with `go_` and `process_`. " +
			"`make docs` generates this page. " +
			"To query a histogram, add `_bucket`, `_sum` or `_count` to its name.\n\n",
	)
	b.WriteString("| metric | type | labels | what |\n| --- | --- | --- | --- |\n")
	for _, name := range names {
		m := all[name]
		fmt.Fprintf(
			&b,
			"| `%s` | %s | %s | %s |\n",
			m.name,
			m.kind,
			strings.Join(m.labels, ", "),
			strings.ReplaceAll(m.help, "|", "\\|"),
		)
	}
	path := filepath.Join("..", "..", "docs", "metrics.md")
	if *update {
		if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(page) != b.String() {
		t.Errorf("%s is out of date: run make docs", path)
	}
}

// find returns the metric that has a time series with this name.
func (all metrics) find(series string) (metricFamily, bool) {
	if m, ok := all[series]; ok {
		return m, m.kind != "histogram"
	}
	for _, end := range []string{"_bucket", "_sum", "_count"} {
		if m, ok := all[strings.TrimSuffix(series, end)]; ok && strings.HasSuffix(series, end) {
			return m, m.kind == "histogram"
		}
	}
	return metricFamily{}, false
}

var (
	querySelector = regexp.MustCompile(`\b(kingbus_[a-z0-9_]+)(?:\{([^}]*)\})?`)
	queryLabel    = regexp.MustCompile(`([a-z_]+)\s*(?:=~|!=|!~|=)`)
	queryString   = regexp.MustCompile(`"[^"]*"`)
	textLabel     = regexp.MustCompile(`\{\{\s*(?:\$labels\.)?([a-z_]+)\s*[|}]`)
)

// check checks that the metrics and labels in a query exist, and that the result has the labels in
// the text beside it. what names the query, for errors.
func (all metrics) check(t *testing.T, what, query, text string) {
	t.Helper()
	known := []string{"job", "instance", "le"}
	selectors := querySelector.FindAllStringSubmatch(query, -1)
	for _, s := range selectors {
		m, ok := all.find(s[1])
		if !ok {
			t.Errorf("%s uses the metric %s, which does not exist", what, s[1])
		}
		known = append(known, m.labels...)
		for _, l := range queryLabel.FindAllStringSubmatch(queryString.ReplaceAllString(s[2], ""), -1) {
			if !slices.Contains(m.labels, l[1]) && l[1] != "job" {
				t.Errorf("%s uses the label %s of %s, which does not exist", what, l[1], s[1])
			}
		}
	}
	for _, l := range textLabel.FindAllStringSubmatch(text, -1) {
		if !slices.Contains(known, l[1]) {
			t.Errorf("%s shows the label %s, which does not exist", what, l[1])
		}
	}
	if len(selectors) == 0 && !strings.Contains(query, "up{") {
		t.Errorf("%s uses no metric: %q", what, query)
	}
}

// TestAlerts: the metrics and labels in the alert rules exist.
func TestAlerts(t *testing.T) {
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr string
				Annotations map[string]string
				Labels      map[string]string
			}
		}
	}
	b, err := os.ReadFile(filepath.Join("..", "..", "monitoring", "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(b, &rules); err != nil || len(rules.Groups) != 1 || len(rules.Groups[0].Rules) < 10 {
		t.Fatalf("%d groups of rules, %v", len(rules.Groups), err)
	}
	all := gather(t)
	for _, r := range rules.Groups[0].Rules {
		all.check(t, r.Alert, r.Expr, r.Annotations["summary"])
		if r.Annotations["summary"] == "" || r.Labels["severity"] == "" {
			t.Errorf("%s has no description", r.Alert)
		}
	}
}

// TestAlertRules: Prometheus evaluates the rules with the metrics of clusters in different states.
func TestAlertRules(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	product.Track(t, "monitoring")
	tool, err := mysqltest.FindPromtool(t.Context(), func(message string) { t.Log(message) })
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), tool[0], append(tool[1:], "test", "rules", "alerts_test.yml")...)
	cmd.Dir = filepath.Join("..", "..", "monitoring")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestDashboard: the metrics and labels in the dashboard exist.
func TestDashboard(t *testing.T) {
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	b, err := os.ReadFile(filepath.Join("..", "..", "monitoring", "dashboard.json"))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &dashboard); err != nil || len(dashboard.Panels) < 10 {
		t.Fatalf("%d panels, %v", len(dashboard.Panels), err)
	}
	all := gather(t)
	for _, p := range dashboard.Panels {
		if len(p.Targets) == 0 {
			t.Errorf("%q has no query", p.Title)
		}
		for _, target := range p.Targets {
			all.check(t, p.Title, target.Expr, target.LegendFormat)
		}
	}
}

// TestFindingsAgree: the check, the problems and the metric have the same code for a fault.
func TestFindingsAgree(t *testing.T) {
	st, filter := sample(), health.Finding{ID: "binlog_filter", Server: "db1"}
	st.Cluster.Members[1].Up = false
	st.Source.Facts = &verdict.Facts{Linked: true, Findings: []health.Finding{filter, filter}}
	s := newServer(t, st, exporter{})
	for want, path := range map[string]string{
		`"id": "node_down"`:   "/api/v1/check",
		`"code": "node_down"`: "/api/v1/topology",
		`kingbus_findings{code="node_down",name="n2",server="",unknown="false"} 1`:      "/metrics",
		`kingbus_findings{code="binlog_filter",name="",server="db1",unknown="false"} 2`: "/metrics",
	} {
		if !strings.Contains(get(s, path).Body.String(), want) {
			t.Errorf("%s lacks %s", path, want)
		}
	}
}
