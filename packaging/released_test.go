package packaging

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/product"
)

func contentOf(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestChartVersion: the chart's version rises with the release, and is above 1.0.0, which the first chart had.
func TestChartVersion(t *testing.T) {
	chart := contentOf(t, "chart/Chart.yaml")
	_, app, _ := strings.Cut(chart, "\nappVersion: ")
	var major, minor, patch int
	if _, err := fmt.Sscanf(app, `"%d.%d.%d"`, &major, &minor, &patch); err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\nversion: %d.%d.%d\n", major+1, minor, patch); !strings.Contains(chart, want) {
		t.Errorf("Chart.yaml lacks %q: run make manifests", want)
	}
	want := fmt.Sprintf("\nversion: %d.%d.%d\n", major, minor, patch)
	if !strings.Contains(contentOf(t, "ansible/galaxy.yml"), want) {
		t.Errorf("galaxy.yml lacks %q: run make manifests", want)
	}
}

// chartWith returns a copy of the chart with another file of default values.
func chartWith(t *testing.T, values string) string {
	t.Helper()
	chart := filepath.Join(t.TempDir(), "chart")
	if out, err := command(t, nil, "cp", "-RL", "packaging/chart", chart); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.WriteFile(filepath.Join(chart, "values.yaml"), []byte(contentOf(t, values)), 0o644); err != nil {
		t.Fatal(err)
	}
	return chart
}

// chartReleased checks `helm upgrade --reuse-values` from each released chart. With that flag, the values of the
// installed chart replace values.yaml, and the image stays.
func chartReleased(t *testing.T, helm string) {
	product.Track(t, "cmd/kingbus/testdata/surface")
	current := chartWith(t, "chart/values.yaml")
	for commit, env := range map[string]string{
		"7d8d7cd1": "OTHER", "6adc258d": "KINGBUS_MYSQL_ADVERTISE", "eb06ca6f": "KINGBUS_MYSQL_ADVERTISE",
		"37f32b75": "KINGBUS_MYSQL_ADVERTISE", "f938cb41": "KINGBUS_MYSQL_ADVERTISE",
		"58629754": "KINGBUS_MYSQL_ADVERTISE", "37f49e19": "KINGBUS_MYSQL_ADVERTISE",
	} {
		chart := chartWith(t, "testdata/values-"+commit+".yaml")
		known := contentOf(t, "../cmd/kingbus/testdata/surface/"+commit+".txt")
		// The values of 0.9.0 name their default only in a comment.
		values := contentOf(t, "testdata/values-"+commit+".yaml")
		cpu := regexp.MustCompile(`(?:cpu:|release requests) (\d+m)`).FindStringSubmatch(values)[1]
		existing := installed{pods: 3, ready: 3, env: env, portEnv: "KINGBUS_PRIMARY_LISTEN", cpu: cpu}.objects()
		for _, set := range []string{
			"replicas=3",
			"settings.source=mysql://u@db1,tlsSecret=tls,monitoring=true,updateStrategy=OnDelete,runAs.user=7," +
				"storage.retainHalf=true,settings.archive=s3://b,backup.enabled=true,backup.image=i," +
				"backup.from={db1},primary.enabled=true,spreadZones=true",
		} {
			want, err := renderIn(t, helm, existing, current, "--is-upgrade", "--set", set)
			if err != nil {
				t.Fatalf("%v\n%s", err, want)
			}
			got, err := renderIn(t, helm, existing, chart, "--is-upgrade", "--set", set)
			if err != nil || got != want {
				t.Errorf("the values of %s with %s: %v\n%s\nwant\n%s", commit, set, err, got, want)
			}
			for _, name := range regexp.MustCompile(`name: (KINGBUS_\w+)`).FindAllStringSubmatch(got, -1) {
				if !strings.Contains(known, "`"+name[1]+"`") {
					t.Errorf("the image of %s does not start with %s", commit, name[1])
				}
			}
			if strings.HasPrefix(env, "KINGBUS_") && !strings.Contains(got, env) {
				t.Errorf("the image of %s loses %s", commit, env)
			}
		}
	}
	// The chart of 0.4.0 has given the variable to an older image, and the first replaced pod does not start.
	broken := installed{pods: 3, ready: 2, updated: 1, env: "KINGBUS_MYSQL_ADVERTISE"}
	out, err := renderIn(t, helm, broken.objects(), "packaging/chart", "--is-upgrade")
	if err != nil || strings.Contains(out, broken.env) {
		t.Errorf("the upgrade does not repair the release: %v\n%s", err, out)
	}
}
