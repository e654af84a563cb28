// Package packaging has no code. Its tests check the files with which kingbus is installed.
package packaging

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
)

// command runs a command in the root of the repository, and returns its output.
func command(t *testing.T, env []string, name string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env = "..", append(os.Environ(), "MAKEFLAGS=") // without the options of `make test`
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// files returns the paths of the files below a folder, with their modes.
func files(t *testing.T, folder string) map[string]fs.FileMode {
	t.Helper()
	found := map[string]fs.FileMode{}
	err := filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			found[strings.TrimPrefix(path, folder)] = info.Mode().Perm()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestInstall: make install puts every file below DESTDIR and PREFIX, and make uninstall removes all of
// them, but no files of others.
func TestInstall(t *testing.T) {
	need.NoRace(t)
	need.Servers(t) // make
	product.TrackCode(t)
	product.Track(t, "Makefile", "README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE", "docs", "monitoring",
		"packaging")
	to := t.TempDir()
	other := filepath.Join(to, "opt/kb/share/man/man1/other.1")
	if err := errors.Join(os.MkdirAll(filepath.Dir(other), 0o755), os.WriteFile(other, nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	env := []string{"DESTDIR=" + to, "PREFIX=/opt/kb"}
	if out, err := command(t, env, "sh", "-c", "umask 077 && make install"); err != nil {
		t.Fatalf("make install: %v\n%s", err, out)
	}
	found := files(t, to)
	for path, mode := range map[string]fs.FileMode{
		"bin/kingbus":                                  0o755,
		"lib/systemd/system/kingbus.service":           0o644,
		"lib/systemd/system/kingbus@.service":          0o644,
		"lib/systemd/system/kingbus-backup.service":    0o644,
		"lib/systemd/system/kingbus-backup.timer":      0o644,
		"lib/systemd/system/kingbus-compare.service":   0o644,
		"share/kingbus/backup.env":                     0o644,
		"share/bash-completion/completions/kingbus":    0o644,
		"share/zsh/site-functions/_kingbus":            0o644,
		"share/fish/vendor_completions.d/kingbus.fish": 0o644,
		"share/man/man1/kingbus.1":                     0o644,
		"share/man/man1/kingbus-source.1":              0o644,
		"share/kingbus/kingbus.yaml":                   0o644,
		"lib/systemd/system/kingbus-handover@.service": 0o644,
		"share/kingbus/mysql/kingbus-handover.conf":    0o644,
		"share/doc/kingbus/alertmanager.yml":           0o644,
		"share/doc/kingbus/docs/install.md":            0o644,
		"share/doc/kingbus/docs/internals/protocol.md": 0o644,
		"share/doc/kingbus/docs/outage/source-lost.md": 0o644,
		"share/doc/kingbus/docs/console.png":           0o644,
	} {
		if got, ok := found["/opt/kb/"+path]; !ok || got != mode {
			t.Errorf("%s has mode %o, exists: %v; want %o", path, got, ok, mode)
		}
	}
	for path := range found {
		if !strings.HasPrefix(path, "/opt/kb/") {
			t.Errorf("%s is not below PREFIX", path)
		}
		if filepath.Ext(path) == ".md" {
			checkLinks(t, filepath.Join(to, path))
		}
	}
	unit, err := os.ReadFile(filepath.Join(to, "opt/kb/lib/systemd/system/kingbus@.service"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"\nExecStart=/opt/kb/bin/kingbus serve --config /etc/kingbus/%i.yaml\n",
		"\nDocumentation=file:/opt/kb/share/doc/kingbus/README.md\n", "\nStateDirectory=kingbus-%i\n",
		"\nEnvironmentFile=-/etc/kingbus/%i.environment\n", "\nCPUWeight=1000\n", "\nSlice=system.slice\n",
		"\nRuntimeDirectory=kingbus-%i\n",
	} {
		if !strings.Contains(string(unit), want) {
			t.Errorf("kingbus@.service has no line%s", want)
		}
	}
	if out, err := command(t, env, "make", "uninstall"); err != nil {
		t.Fatalf("make uninstall: %v\n%s", err, out)
	}
	if left := files(t, to); len(left) != 1 {
		t.Errorf("after make uninstall, there are %v", left)
	}
}

// checkLinks checks that the relative links of a page lead to files.
func checkLinks(t *testing.T, page string) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range regexp.MustCompile(`\]\(([^):# ]+)[)#]`).FindAllStringSubmatch(string(text), -1) {
		if _, err := os.Stat(filepath.Join(filepath.Dir(page), link[1])); err != nil {
			t.Errorf("%s has a broken link: %v", page, err)
		}
	}
}

// TestChart: the chart is valid, and packaging/kubernetes.yaml is what it renders.
func TestChart(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	product.Track(t, "Makefile", "packaging")
	helm, err := mysqltest.FindHelm(t.Context(), func(m string) { t.Log(m) })
	if errors.Is(err, mysqltest.ErrUnavailable) {
		need.Lacks(t, fmt.Sprintf("helm: %v", err))
	}
	if err != nil {
		t.Fatal(err)
	}
	if out, err := command(t, nil, helm, "lint", "--strict", "packaging/chart"); err != nil {
		t.Errorf("helm lint: %v\n%s", err, out)
	}
	rendered := filepath.Join(t.TempDir(), "kubernetes.yaml")
	if out, err := command(t, []string{"HELM=" + helm}, "make", "manifests", "MANIFESTS="+rendered); err != nil {
		t.Fatalf("make manifests: %v\n%s", err, out)
	}
	want, err := os.ReadFile(rendered)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("kubernetes.yaml"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("packaging/kubernetes.yaml is not what the chart renders (%v): run make manifests", err)
	}
	monitoring := []string{"template", "shop", "packaging/chart", "--set", "monitoring=true"}
	if out, err := command(t, nil, helm, monitoring...); err == nil || !strings.Contains(out, "needs tlsSecret") {
		t.Errorf("monitoring without TLS: %v\n%s", err, out)
	}
	out, err := command(t, nil, helm, append(monitoring, "--set", "tlsSecret=certificate")...)
	if err != nil || !strings.Contains(out, `up{job="shop"} == 0`) || !strings.Contains(out, "scheme: HTTPS") {
		t.Errorf("monitoring: %v\n%s", err, out)
	}
	if !strings.Contains(out, "key: admin-read-token}") || !strings.Contains(out, "KINGBUS_ADMIN_READ_TOKEN_FILE") {
		t.Error("Prometheus does not get the read-only token")
	}
	t.Run("values", func(t *testing.T) { chartValues(t, helm) })
	t.Run("zones", func(t *testing.T) { chartZones(t, helm) })
	t.Run("existing", func(t *testing.T) { chartExisting(t, helm) })
	t.Run("cpu", func(t *testing.T) { chartCPU(t, helm) })
	t.Run("released", func(t *testing.T) { chartReleased(t, helm) })
}

// chartValues checks the variables and labels that the chart renders for a file of values.
func chartValues(t *testing.T, helm string) {
	render := func(values string) (string, error) {
		file := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(file, []byte(values), 0o644); err != nil {
			t.Fatal(err)
		}
		return command(t, nil, helm, "template", "shop", "packaging/chart", "--values", file)
	}
	const monitoring = "{tlsSecret: tls, monitoring: true, monitoringLabels: {release: prometheus}}"
	const backup = "{settings: {archive: 's3://b'}, backup: {enabled: true, image: tools, from: [db1, db2]}}"
	claimed := strings.Replace(backup, "from:", "storage: {existingClaim: work}, from:", 1)
	for _, tc := range []struct {
		values, text string
		times        int
	}{
		// Helm reads each number in a file of values as a float.
		{"settings: {memory-limit: 536870912}", `value: "536870912"`, 1},
		// A node refuses a file with the password beside source-password-command.
		{"settings: {source: 'mysql://u@db1', source-password-command: /token}", "SOURCE_PASSWORD_FILE", 0},
		// Server-side apply refuses a variable that a container has twice.
		{"settings: {source: 'mysql://u@db1', source-password-file: /other}", "SOURCE_PASSWORD_FILE", 1},
		{"settings: {source: 'mysql://u@db1', source-password-file: /other}", `value: "/other"`, 1},
		{"settings: {source-compression: [zstd, zlib]}", `value: "zstd,zlib"`, 1},
		{"envFrom: [{secretRef: {name: s3-keys}}]", "name: s3-keys", 1},
		{"service: {port: 3306}", `value: "shop.$(POD_NAMESPACE).svc:3306"`, 1},
		{"settings: {mysql-advertise: 'lb:3307'}", "MYSQL_ADVERTISE", 1},
		{"settings: {mysql-advertise: ''}", "MYSQL_ADVERTISE", 0},
		{"runAs: {user: 1000680000}", "runAsUser: 1000680000", 1},
		{"runAs: {user: '', group: ''}", "65532", 0},
		{"runAs: null", "65532", 3},
		{"serviceAccountName: archive", `serviceAccountName: "archive"`, 1},
		{"priorityClassName: database", `priorityClassName: "database"`, 1},
		{"{}", "priorityClassName", 0},
		{"resources: {limits: {cpu: 250m}}", "cpu: 250m", 2}, // Kubernetes refuses a request above the limit
		{"resources: {limits: {cpu: 0.3}}", "cpu: 0.3", 2},
		{"resources: {limits: {cpu: 2}}", "cpu: 500m", 1},
		{"resources: {limits: {cpu: 250m}, requests: {cpu: 50m}}", "cpu: 50m", 1},
		{"resources: {limits: {cpu: 250m}, requests: null}", "cpu:", 1},
		{"resources: null", "cpu:", 0},
		{"{}", "RETAIN_SIZE", 0}, // the manifest may be applied to an older installation
		{monitoring, "release: prometheus", 2},
		{"backup: null", "CronJob", 0},
		{backup, `--from, "db1,db2"`, 1},
		{backup, "image: tools", 2},
		{backup, "activeDeadlineSeconds: 82800", 1},
		{strings.Replace(backup, "from:", "activeDeadlineSeconds: 1209600, from:", 1), "Seconds: 1209600", 1},
		{backup, "--resume", 0},
		{claimed, "backup.pw, --resume-within, 12h]", 1},
		{claimed, `claimName: "work"`, 1},
		{claimed, "ephemeral:", 0},
		{backup, "runAsNonRoot: true", 2},
	} {
		if out, err := render(tc.values); err != nil || strings.Count(out, tc.text) != tc.times {
			t.Errorf("%s does not give %s %d times: %v", tc.values, tc.text, tc.times, err)
		}
	}
	for lacks, want := range map[string]string{
		"archive: 's3://b'": "needs a bucket", "image: tools,": "backup.image is", "db1, db2": "backup.from is",
	} {
		if out, err := render(strings.Replace(backup, lacks, "", 1)); err == nil || !strings.Contains(out, want) {
			t.Errorf("a backup without %s: %v\n%s", lacks, err, out)
		}
	}
	if out, err := render("settings: {node-name: a}"); err == nil || !strings.Contains(out, "the chart sets") {
		t.Errorf("one name for all nodes: %v", err)
	}
}

// chartZones checks the service for applications and the spreading, with several versions of Kubernetes.
func chartZones(t *testing.T, helm string) {
	const networks = ",settings.primary-networks=10.0.0.0/8"
	const on, own = "primary.enabled=true" + networks, "settings.primary-listen=:6446" + networks
	for _, tc := range []struct{ version, set, want, not string }{
		{"1.30.9", on, "name: shop-primary", "trafficDistribution"},
		{"v1.31.0-eks-a737599", on, "trafficDistribution: PreferClose", "topologySpread"},
		{"1.35.0", on, "trafficDistribution: PreferSameZone", "PreferClose"},
		{"1.35.0", on + ",primary.sameZone=false", `value: "0.0.0.0:3306"`, "trafficDistribution"},
		{"1.35.0", on + "," + own, "{name: primary, containerPort: 6446}", "0.0.0.0:3306"},
		{"1.35.0", on + ",settings.primary-listen=127.0.0.1:3306", "remove the setting", "kind: Service"},
		{"1.35.0", own, "KINGBUS_PRIMARY_LISTEN", "primary"}, // such a release may have its own service
		{"1.35.0", "primary.enabled=true", "needs their networks", "kind: Service"},
		{"1.35.0", "settings.primary-listen=:6446", "needs their networks", "kind: Service"},
		{"1.35.0", "settings.primary-listen=127.0.0.1:6446", "KINGBUS_PRIMARY_LISTEN", "needs their networks"},
		{"1.35.0", "primary.enabled=true,settings.primary-networks={0.0.0.0/0,::/0}", `"0.0.0.0/0,::/0"`, "Error"},
		{"1.29.9", on, "terminationGracePeriodSeconds: 30", "preStop"},
		{"1.30.0", on, "preStop: {sleep: {seconds: 5}}", "externalTrafficPolicy"},
		{"1.35.0", on + ",primary.stopDelaySeconds=40", "terminationGracePeriodSeconds: 70", "SourceRanges"},
		{"1.35.0", on + ",primary.stopDelaySeconds=0", "terminationGracePeriodSeconds: 30", "preStop"},
		{"1.35.0", on + ",primary.stopDelaySeconds=5s", "use a number", "kind: Service"},
		{"1.35.0", on + ",primary.externalTrafficPolicy=Local", `externalTrafficPolicy: "Local"`, "SourceRanges"},
		{"1.35.0", on + ",primary.loadBalancerSourceRanges={10.0.0.0/8,::1/128}", `["10.0.0.0/8","::1/128"]`, "Local"},
		{"1.35.0", "spreadZones=true", "whenUnsatisfiable: DoNotSchedule", "PRIMARY_LISTEN"},
	} {
		out, err := command(t, nil, helm, "template", "shop", "packaging/chart",
			"--kube-version", tc.version, "--set", tc.set)
		if !strings.Contains(out, tc.want) || strings.Contains(out, tc.not) {
			t.Errorf("%+v: %v\n%s", tc, err, out)
		}
	}
}

// TestUninstallElsewhere: root removes a kingbus from a PREFIX that systemd does not read, or one that is not
// installed. That must not stop the service of another installation.
func TestUninstallElsewhere(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{"id": "#!/bin/sh\necho 0\n", "systemctl": "#!/bin/sh\necho systemctl $*\n"}
	for _, name := range []string{"install.sh", "preremove.sh", "postremove.sh"} {
		script, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		files["packaging/"+name] = strings.ReplaceAll(string(script), "/run/systemd/system", dir)
	}
	files["opt/lib/systemd/system/kingbus.service"] = ""
	for name, text := range files {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755))
		if err != nil {
			t.Fatal(err)
		}
	}
	env := []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "PREFIX=" + dir + "/opt", "DESTDIR="}
	for range 2 {
		out, err := command(t, env, "sh", filepath.Join(dir, "packaging/install.sh"), "uninstall")
		if err != nil || strings.Contains(out, "systemctl stop") || strings.Contains(out, "systemctl disable") {
			t.Errorf("%v: %s", err, out)
		}
	}
}

// TestInstallForeignProgram: after `make image GOARCH=arm64`, bin/kingbus does not run on this machine. It must
// not replace the installed program.
func TestInstallForeignProgram(t *testing.T) {
	dir := t.TempDir()
	script, err := os.ReadFile("install.sh")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"packaging/install.sh": string(script), "bin/kingbus": "\x7fELF\x00", "to/usr/bin/kingbus": "installed",
	} {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755))
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := command(t, []string{"PREFIX=/usr", "DESTDIR=" + dir + "/to"}, dir+"/packaging/install.sh", "install")
	if err == nil || !strings.Contains(out, "run make build") {
		t.Errorf("%v: %s", err, out)
	}
	if got, err := os.ReadFile(dir + "/to/usr/bin/kingbus"); err != nil || string(got) != "installed" {
		t.Errorf("the installed program is now %q: %v", got, err)
	}
}

// TestImageForOtherProcessor: the image names the processor of its program. Before version 4.4, make hides the
// variables of its command line from $(shell).
func TestImageForOtherProcessor(t *testing.T) {
	need.Servers(t) // make
	product.Track(t, "Makefile")
	fake := filepath.Join(t.TempDir(), "go")
	const script = "#!/bin/sh\nif [ $1 = env ]; then echo ${GOARCH:-amd64}; else echo go $*; fi\n"
	if err := os.WriteFile(fake, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := command(t, nil, "make", "--old-file=licenses", "image", "GO="+fake, "GOARCH=arm64")
	if err != nil || !strings.Contains(out, "-arch arm64") {
		t.Errorf("%v: %s", err, out)
	}
}
