package packaging

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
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
		"/api/v1":                       resources("v1", "Pod", "ConfigMap", "PersistentVolumeClaim"),
		"/apis/apps/v1":                 resources("apps/v1", "StatefulSet"),
		core + "persistentvolumeclaims": claims(),
	}
}

func claims(names ...string) string {
	for i, name := range names {
		names[i] = fmt.Sprintf(`{"metadata": {"name": %q}}`, name)
	}
	return `{"apiVersion": "v1", "kind": "PersistentVolumeClaimList", "items": [` + strings.Join(names, ",") + `]}`
}

// release returns an installed release with volumes of 20Gi. data is that of its ConfigMap. pods has a letter
// for each pod: r is ready, n is not ready, t is terminating, and - is missing.
func release(data, pods string) objects {
	all := objects{
		core + "persistentvolumeclaims": claims("data-shop-0"),
		core + "configmaps/shop":        `{"apiVersion": "v1", "kind": "ConfigMap", "data": {` + data + `}}`,
		apps + "statefulsets/shop": `{"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": ` +
			`{"volumeClaimTemplates": [{"spec": {"resources": {"requests": {"storage": "20Gi"}}}}]}}`,
	}
	for i, state := range pods {
		ready, metadata := "True", ""
		switch state {
		case '-':
			continue
		case 'n':
			ready = "False"
		case 't':
			metadata = `"deletionTimestamp": "2026-01-01T00:00:00Z"`
		}
		all[fmt.Sprintf("%spods/shop-%d", core, i)] = fmt.Sprintf(`{"apiVersion": "v1", "kind": "Pod", `+
			`"metadata": {%s}, "status": {"conditions": [{"type": "Ready", "status": %q}]}}`, metadata, ready)
	}
	return all
}

// renderIn renders the chart for a cluster with these objects.
func renderIn(t *testing.T, helm string, existing objects, args ...string) (string, error) {
	t.Helper()
	all := emptyCluster()
	maps.Copy(all, existing)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
	args = append([]string{"template", "shop", "packaging/chart", "--dry-run=server", "--kubeconfig", config,
		"--namespace", "default"}, args...)
	return command(t, nil, helm, args...)
}

// chartExisting checks what the chart does about the objects that a cluster has.
func chartExisting(t *testing.T, helm string) {
	const (
		upgrade = "--is-upgrade"
		limited = `"retain-size": "half of storage.size"`
		tenGiB  = `value: "10737418240"`
	)
	orphans := release(limited, "rrr")
	delete(orphans, apps+"statefulsets/shop")
	for name, tc := range map[string]struct {
		existing      objects
		args          string
		limit, refuse string // the retention limit, or a part of the error
	}{
		"new":                    {nil, "", tenGiB, ""},
		"new and large":          {nil, "--set storage.size=1.5T", `value: "750000000000"`, ""},
		"new with an age":        {nil, "--set settings.retain-age=14d", "", ""},
		"new beside another":     {objects{core + "persistentvolumeclaims": claims("data-shop-eu-0")}, "", tenGiB, ""},
		"new on older volumes":   {objects{core + "persistentvolumeclaims": claims("data-shop-2")}, "", "", ""},
		"mistyped size":          {nil, "--set storage.size=20GB", "", "use a size such as"},
		"older release":          {release("", "rrr"), upgrade, "", ""},
		"release with the limit": {release(limited, "rrr"), upgrade, tenGiB, ""},
		"the same size":          {release("", "rrr"), upgrade + " --set storage.size=20480Mi", "", ""},
		"another size":           {release("", "rrr"), upgrade + " --set storage.size=1Ti", "", "Enlarge the volumes"},
		"enlarged":               {orphans, upgrade + " --set storage.size=40Gi", `value: "21474836480"`, ""},
		"not ready":              {release("", "rnr"), upgrade, "", "shop-1 is not ready"},
		"missing":                {release("", "-rr"), upgrade, "", "shop-0 is not ready"},
		"terminating":            {release("", "rtr"), upgrade, "", "would also stop shop-2"},
		"a rollout has stalled":  {release("", "rrn"), upgrade, "", ""},
		"more pods":              {release("", "rrr"), upgrade + " --set replicas=5", "", ""},
		"by hand":                {release("", "rnr"), upgrade + " --set updateStrategy=OnDelete", "", ""},
	} {
		out, err := renderIn(t, helm, tc.existing, strings.Fields(tc.args)...)
		switch {
		case (err != nil) != (tc.refuse != "") || !strings.Contains(out, tc.refuse):
			t.Errorf("%s: want the refusal %q: %v\n%s", name, tc.refuse, err, out)
		case strings.Contains(out, "KINGBUS_RETAIN_SIZE") != (tc.limit != "") || !strings.Contains(out, tc.limit):
			t.Errorf("%s: want the limit %q:\n%s", name, tc.limit, out)
		}
	}
}
