package packaging

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// objects are the answers of a Kubernetes API server, by path.
type objects map[string]string

const (
	core = "/api/v1/namespaces/default/"
	apps = "/apis/apps/v1/namespaces/default/"
)

// emptyCluster has what Helm asks for before it looks up an object.
func emptyCluster() objects {
	resources := func(version string, kinds ...string) string {
		for i, kind := range kinds {
			kinds[i] = fmt.Sprintf(`{"name": "%ss", "kind": %q, "namespaced": true}`, strings.ToLower(kind), kind)
		}
		return fmt.Sprintf(`{"kind": "APIResourceList", "groupVersion": %q, "resources": [%s]}`,
			version, strings.Join(kinds, ","))
	}
	return objects{
		"/api/v1":       resources("v1", "Pod", "ConfigMap", "PersistentVolumeClaim"),
		"/apis/apps/v1": resources("apps/v1", "StatefulSet"),
	}
}

// installed is a release with volumes of 20Gi and the default image.
type installed struct {
	pods, ready int
	updated     int    // pods that a rollout has replaced
	data        string // of the ConfigMap
	env         string // the name of a variable of the pods
	cpu         string // their request, if they have one
}

func (r installed) objects() objects {
	resources := "{}"
	if r.cpu != "" {
		resources = fmt.Sprintf(`{"requests": {"cpu": %q}}`, r.cpu)
	}
	return objects{
		core + "configmaps/shop": `{"apiVersion": "v1", "kind": "ConfigMap", "data": {` + r.data + `}}`,
		apps + "statefulsets/shop": fmt.Sprintf(`{"apiVersion": "apps/v1", "kind": "StatefulSet",
			"status": {"readyReplicas": %d, "updatedReplicas": %d},
			"spec": {"replicas": %d,
				"template": {"spec": {"containers": [
					{"name": "kingbus", "image": "kingbus:latest",
					 "env": [{"name": %q}], "resources": %s}]}},
				"volumeClaimTemplates": [{"spec": {"resources": {"requests": {"storage": "20Gi"}}}}]}}`,
			r.ready, r.updated, r.pods, r.env, resources),
	}
}

// renderIn renders a chart for a cluster with these objects. The account may read only the chart's own objects.
func renderIn(t *testing.T, helm string, existing objects, chart string, args ...string) (string, error) {
	t.Helper()
	all := emptyCluster()
	maps.Copy(all, existing)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		own := r.URL.Path == core+"configmaps/shop" || r.URL.Path == apps+"statefulsets/shop"
		if strings.Contains(r.URL.Path, "/namespaces/") && !own {
			t.Errorf("the chart needs the right to read %s", r.URL.Path)
		}
		answer, found := all[r.URL.Path]
		if !found {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(answer)) // Helm reports a lost answer
	}))
	defer api.Close()
	config := filepath.Join(t.TempDir(), "config")
	text := "current-context: test\ncontexts: [{name: test, context: {cluster: test}}]\n" +
		"clusters: [{name: test, cluster: {server: '" + api.URL + "'}}]\n"
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	args = append([]string{"template", "shop", chart, "--dry-run=server", "--kubeconfig", config,
		"--namespace", "default"}, args...)
	return command(t, nil, helm, args...)
}

// chartExisting checks what the chart does about the objects that a cluster has.
func chartExisting(t *testing.T, helm string) {
	const (
		upgrade = "--is-upgrade"
		half    = "--set storage.retainHalf=true"
		limited = `"retain-size": "half of storage.size"`
		tenGiB  = `value: "10737418240"`
	)
	release := func(data string) objects { return installed{pods: 3, ready: 3, updated: 3, data: data}.objects() }
	pods := func(all, ready, updated int) objects {
		return installed{pods: all, ready: ready, updated: updated}.objects()
	}
	orphans := release(limited)
	delete(orphans, apps+"statefulsets/shop")
	for name, tc := range map[string]struct {
		existing      objects
		args          string
		limit, refuse string // the retention limit, or a part of the error
	}{
		"new":                    {nil, half, tenGiB, ""},
		"new and large":          {nil, half + ",storage.size=1.5T", `value: "750000000000"`, ""},
		"new with an age":        {nil, half + ",settings.retain-age=14d", "", ""},
		"new on older volumes":   {nil, "", "", ""},
		"limit removed":          {release(limited), upgrade + " --set storage.retainHalf=false", "", ""},
		"mistyped size":          {nil, half + ",storage.size=20GB", "", "use a size such as"},
		"older release":          {release(""), upgrade, "", ""},
		"release with the limit": {release(limited), upgrade, tenGiB, ""},
		"the same size":          {release(""), upgrade + " --set storage.size=20480Mi", "", ""},
		"another size":           {release(""), upgrade + " --set storage.size=1Ti", "", "Enlarge the volumes"},
		"enlarged":               {orphans, upgrade + " --set storage.size=40Gi", `value: "21474836480"`, ""},
		"not ready":              {pods(3, 2, 3), upgrade, "", "only 2 of 3 pods are ready"},
		"none is ready":          {pods(3, 0, 3), upgrade, "", ""},
		"a rollout has stalled":  {pods(3, 2, 1), upgrade, "", ""},
		"stalled later":          {pods(3, 2, 2), upgrade, "", "only 2 of 3"},
		"stalled, another down":  {pods(5, 3, 1), upgrade + " --set replicas=5", "", "only 3 of 5"},
		"more pods":              {pods(3, 3, 3), upgrade + " --set replicas=5", "", ""},
		"without removed nodes":  {pods(5, 3, 5), upgrade, "", ""},
		"by hand":                {pods(3, 2, 3), upgrade + " --set updateStrategy=OnDelete", "", ""},
	} {
		out, err := renderIn(t, helm, tc.existing, "packaging/chart", strings.Fields(tc.args)...)
		switch {
		case (err != nil) != (tc.refuse != "") || !strings.Contains(out, tc.refuse):
			t.Errorf("%s: want the refusal %q: %v\n%s", name, tc.refuse, err, out)
		case strings.Contains(out, "KINGBUS_RETAIN_SIZE") != (tc.limit != "") || !strings.Contains(out, tc.limit):
			t.Errorf("%s: want the limit %q:\n%s", name, tc.limit, out)
		}
	}
}

// chartCPU checks that an upgrade keeps the CPU request of a release, unless the values have another one.
func chartCPU(t *testing.T, helm string) {
	release := func(cpu string) objects { return installed{pods: 3, ready: 3, cpu: cpu}.objects() }
	orphans := installed{data: `"cpu-request": "100m"`}.objects()
	delete(orphans, apps+"statefulsets/shop")
	request := regexp.MustCompile(`requests:\n\s+cpu: "?([^"\s]*)`)
	for name, tc := range map[string]struct {
		existing  objects
		set, want string
	}{
		"new":                 {nil, "replicas=3", "500m"},
		"new without one":     {nil, "resources.requests.cpu=null", ""},
		"an older default":    {release("100m"), "replicas=3", "100m"},
		"other resources":     {release("100m"), "resources.requests.memory=1Gi", "100m"},
		"no request":          {release(""), "replicas=3", ""},
		"raised":              {release("100m"), "resources.requests.cpu=2", "2"},
		"removed":             {release("100m"), "resources.requests.cpu=null", ""},
		"a lower limit":       {release("500m"), "resources.limits.cpu=250m", "250m"},
		"with larger volumes": {orphans, "storage.size=40Gi", "100m"},
	} {
		out, err := renderIn(t, helm, tc.existing, "packaging/chart", "--set", tc.set)
		got := ""
		if found := request.FindStringSubmatch(out); found != nil {
			got = found[1]
		}
		if err != nil || got != tc.want || !strings.Contains(out, fmt.Sprintf("cpu-request: %q", tc.want)) {
			t.Errorf("%s: the request is %q, want %q: %v\n%s", name, got, tc.want, err, out)
		}
	}
}
