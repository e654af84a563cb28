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

// chartReleased checks `helm upgrade --reuse-values` from 0.10.0. With that flag, the values of the installed chart
// replace values.yaml, and the image stays. A release that was always upgraded so has the values of its first chart.
func chartReleased(t *testing.T, helm string) {
	product.Track(t, "cmd/kingbus/testdata/surface")
	current := chartWith(t, "chart/values.yaml")
	known := contentOf(t, "../cmd/kingbus/testdata/surface/bb26936e.txt")
	for _, values := range []string{"testdata/values-7d8d7cd1.yaml", "testdata/values-bb26936e.yaml"} {
		chart := chartWith(t, values)
		// The values of 0.10.0 name their default only in a comment.
		cpu := regexp.MustCompile(`(?:cpu:|release requests) (\d+m)`).FindStringSubmatch(contentOf(t, values))[1]
		existing := installed{pods: 3, ready: 3, env: "KINGBUS_PRIMARY_LISTEN", cpu: cpu}.objects()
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
				t.Errorf("%s with %s: %v\n%s\nwant\n%s", values, set, err, got, want)
			}
			for _, name := range regexp.MustCompile(`name: (KINGBUS_\w+)`).FindAllStringSubmatch(got, -1) {
				if !strings.Contains(known, "`"+name[1]+"`") {
					t.Errorf("the image of 0.10.0 does not start with %s", name[1])
				}
			}
		}
	}
}
