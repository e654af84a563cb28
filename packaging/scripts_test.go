package packaging

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// In systemd 252, `systemctl disable --now` disables a template, and then fails, because it cannot stop one.
const fakeSystemctl = `#!/bin/sh
echo "systemctl $*"
case "$*" in
stop*@.service* | *--now*@.service*) echo "Unit name is missing the instance name" >&2; exit 1 ;;
is-active*) [ "$3" = kingbus.service ] || [ "$3" = kingbus@shop.service ] ;;
esac
`

// TestScripts: the scripts of the packages understand the arguments of dpkg and of rpm.
func TestScripts(t *testing.T) {
	const (
		nodes    = "kingbus shop stopped"
		restarts = "systemctl try-restart kingbus.service kingbus@*.service\n"
		settings = "share/kingbus/kingbus.yaml"
		stops    = "systemctl stop kingbus@*.service\nsystemctl disable kingbus@.service\n" +
			"systemctl disable --now kingbus.service\nsystemctl disable --now kingbus-backup.timer\n" +
			"systemctl stop kingbus-backup.service\nsystemctl disable --now kingbus-compare.service\n"
	)
	for _, tc := range []struct {
		call, instances string
		needed          bool // a cluster needs one of the nodes
		want, not       string
	}{
		{call: "postinstall.sh configure", want: settings},
		{call: "postinstall.sh 1", want: settings},
		{call: "postinstall.sh 1", instances: nodes, not: settings},
		{call: "postinstall.sh configure 0.9.0", want: restarts, not: settings},
		{call: "postinstall.sh 2", want: restarts, not: settings},
		{call: "preremove.sh upgrade 0.10.0", instances: nodes, not: "systemctl"},
		{call: "preremove.sh 1", instances: nodes, not: "systemctl"},
		{call: "preremove.sh remove", instances: nodes, want: stops, not: "WARNING"},
		{call: "preremove.sh 0", instances: nodes, want: stops, not: "WARNING"},
		{call: "preremove.sh 0", instances: nodes, needed: true, want: stops},
		{call: "preremove.sh remove", instances: nodes, needed: true, want: "--can-stop kingbus,shop\n"},
		{call: "preremove.sh remove", instances: "stopped", needed: true, want: stops, not: "WARNING"},
		{call: "preremove.sh remove", needed: true, want: stops, not: "WARNING"},
		{call: "postremove.sh purge", want: "/rm -f"},
		{call: "postremove.sh 0", want: "not removed", not: "/rm -f"},
		{call: "postremove.sh 1", not: "removed"},
	} {
		out := runScript(t, t.TempDir(), strings.Fields(tc.call), strings.Fields(tc.instances), tc.needed)
		if !strings.Contains(out, tc.want) || tc.not != "" && strings.Contains(out, tc.not) {
			t.Errorf("%+v:\n%s", tc, out)
		}
	}
}

// runScript runs a script in a temporary directory, with programs that only print their arguments.
func runScript(t *testing.T, dir string, call, instances []string, needed bool) string {
	t.Helper()
	script, err := os.ReadFile(call[0])
	if err != nil {
		t.Fatal(err)
	}
	const echo = "#!/bin/sh\necho \"$0 $*\"\n"
	moved := strings.NewReplacer(
		"/run/systemd/system", dir, "/etc/systemd/system", dir, "/etc/kingbus", dir, "/var/lib/kingbus", dir)
	texts := map[string]string{
		"script": moved.Replace(string(script)), "bin/systemctl": fakeSystemctl,
		"bin/kingbus": echo, "bin/install": echo, "bin/chgrp": echo, "bin/rm": echo,
	}
	if needed {
		texts["bin/kingbus"] += "exit 1\n"
	}
	for _, name := range instances {
		texts[name+".yaml"] = ""
	}
	for name, text := range texts {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755))
		if err != nil {
			t.Fatal(err)
		}
	}
	env := []string{"PATH=" + dir + "/bin:" + os.Getenv("PATH"), "KINGBUS_PREFIX=" + dir}
	out, err := command(t, env, "sh", append([]string{dir + "/script"}, call[1:]...)...)
	if err != nil {
		t.Errorf("%v: %v\n%s", call, err, out)
	}
	return out
}
