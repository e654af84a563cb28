package packaging

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
)

// inventoryCases has the variables of a host, and a part of the refusal, or "" if they are correct.
var inventoryCases = []struct{ variables, refusal string }{
	{"kingbus_dba_password: #hidden", "kingbus_dba_password has no value"},
	{"kingbus_dba_password: '{{ vault }}'\nvault:", "kingbus_dba_password"},
	{"kingbus_dba_password: '{{ vault }}'\nvault: 0123456", "kingbus_dba_password must be one text"},
	{"kingbus_dba_password: ''", "kingbus_dba_password must be set"},
	{"kingbus_accept: mariadb_rewind", "kingbus_accept must be a list"},
	{"kingbus_node_options: --data-dir=/mnt/kingbus", "kingbus_node_options must be a list"},
	{"kingbus_settings: primary-networks=10.0.0.0/8", "kingbus_settings must be a mapping"},
	{"kingbus_environment: {KEY=hidden}", "kingbus_environment has an entry without a value"},
	{"kingbus_restart_source: ture", "must be true or false"},
	{"kingbus_wait_seconds: 5m", "must be a whole number"},
	{"kingbus_setings: {}\nkingbsu_notify_url: hidden", ""},
	{"kingbus_version: 1\nkingbus_archive_dir: /srv\nkingbus_db_password: '{{ missing }}'", ""},
	{"kingbus_notify_url:\nkingbus_settings:\nkingbus_port: '6447'\nkingbus_confirm_gtids: 'yes'", ""},
	{"kingbus_overwrite: [r1]\nkingbus_settings: {failover-limit: 3}\nkingbus_dba_password: '0123'", ""},
	{`kingbus_dba_password: !vault |
          $ANSIBLE_VAULT;1.1;AES256
          37303336316534363730373632356133333666336162643561636635346633623062313832373464
          6161336535313337353238666235356563646266383361370a643630626365393866653538353339
          35323736323565623362333866366265346563376364353566653435663738663233646637323935
          3861643364613333660a396331333564353034653865633066626431323430396434386534346539
          3133`, ""},
}

// TestInventory installs the collection from a Git URL. Its playbook must stop before it connects to a machine.
func TestInventory(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	need.Program(t, "ansible-playbook")
	product.Track(t, "packaging/ansible")
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("vault", "secret")
	env := []string{"LC_ALL=C.UTF-8", "ANSIBLE_HOME=" + dir, "ANSIBLE_VAULT_PASSWORD_FILE=" + dir + "/vault"}
	out, err := command(t, env, "sh", "-ec", `mkdir "$0/clone" "$0/host_vars"
		cp -R --parents packaging/ansible "$0/clone"; cd "$0/clone"
		git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm test
		ansible-galaxy collection install --collections-path "$0/other" ./packaging/ansible
		test -e "$0/other/ansible_collections/kingbus/cluster/playbooks/setup.yml"
		ansible-galaxy collection install "git+file://$PWD#/packaging/ansible"`, dir)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for i, c := range inventoryCases {
		write(fmt.Sprintf("host_vars/h%d.yml", i), c.variables)
	}
	// With this in place of ssh, a playbook that continues cannot reach any machine.
	const common = "\n[all:vars]\nansible_ssh_executable=/bin/false\n" +
		"kingbus_archive=file:///srv\nkingbus_dba_password=hidden\n"
	refused := func(playbook, groups, more string) string {
		write("hosts", groups+common+more)
		out, err := command(t, env, "ansible-playbook", "-i", dir+"/hosts", "kingbus.cluster."+playbook)
		if err == nil || strings.Count(out, "PLAY [") != 1 || strings.Contains(out, "hidden") {
			t.Fatalf("%s has continued, or has printed a secret (%v):\n%s", playbook, err, out)
		}
		return out
	}

	out = refused("setup", fmt.Sprintf("[kingbus_servers]\nh[0:%d]", len(inventoryCases)-1), "")
	for i, c := range inventoryCases {
		got := regexp.MustCompile(fmt.Sprintf(`fatal: \[h%d\].*`, i)).FindString(out)
		if !strings.Contains(got, c.refusal) || c.refusal == "" && got != "" {
			t.Errorf("%s\ngot %q, want %q", c.variables, got, c.refusal)
		}
	}
	for _, name := range []string{"kingbus_settings", "kingbus_notify_url"} {
		if !regexp.MustCompile(`WARNING: .*Did you mean ` + name + `\?`).MatchString(out) {
			t.Errorf("no warning suggests %s:\n%s", name, out)
		}
	}
	if strings.Count(out, "WARNING: kingb") != 1 {
		t.Errorf("a name that is not close to ours has a warning:\n%s", out)
	}
	out = refused("replace", "[kingbus_nodes]\nk3\n[kingbus_aplications]\napp", "kingbus_accept=[a, b]")
	if !strings.Contains(out, "mean kingbus_applications?") || !strings.Contains(out, "kingbus_accept must be a list") {
		t.Errorf("the group or the list of the INI file is not reported:\n%s", out)
	}
}
