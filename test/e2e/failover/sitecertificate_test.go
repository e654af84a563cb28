package failover

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/health"
	protocol "kingbus/internal/mysql/wire"
	"kingbus/internal/setup/install"
	"kingbus/test/kit/certtest"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// shownUnits stands for systemctl. It shows the file beside it that has the name of the unit.
const shownUnits = `#!/bin/sh
case "$1" in
show) for unit; do :; done; cat "${0%/*}/$unit" ;;
is-*) exit 1 ;;
esac
`

// certified is a server whose certificate files the test replaces.
type certified struct {
	*mysqltest.Instance
	t *testing.T
	// root stands for its machine, and unit for its service.
	root, unit string
}

func (s certified) write(id, ca certtest.Identity) {
	err := cmp.Or(os.WriteFile(s.root+"/cert.pem", []byte(id.PEM()), 0o644),
		os.WriteFile(s.root+"/ca.pem", []byte(protocol.EncodeCertificates(ca.Chain)), 0o644))
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s certified) reload(maria bool) {
	sql := "SET sql_log_bin = 0; ALTER INSTANCE RELOAD TLS"
	if maria {
		sql = "FLUSH LOCAL SSL"
	}
	rig.Execute(s.t, s.Instance, sql)
}

func (s certified) install(n *rig.Node) {
	_, err := install.Run(s.t.Context(), install.Config{
		Unit: s.unit, Root: s.root, NoHandover: true, Say: func(string) {}, Cluster: remote.Cluster{Client: n.API()},
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

// startCertified starts a server with a unit in the directory units.
func startCertified(t *testing.T, units string, o mysqltest.Options, id, ca certtest.Identity) certified {
	s := certified{t: t, root: t.TempDir(), unit: strings.ReplaceAll(string(o.Flavour), ".", "") + o.Name}
	s.write(id, ca)
	pair := s.root + "/cert.pem"
	files := []string{"ssl-ca=" + s.root + "/ca.pem", "ssl-cert=" + pair, "ssl-key=" + pair}
	o.Args = append([]string{"--" + files[0], "--" + files[1], "--" + files[2]}, o.Args...)
	if o.Name == "db1" {
		s.Instance = rig.StartSource(t, rig.Dir(t), o)
	} else {
		s.Instance = mysqltest.Start(t, o)
	}
	options := fmt.Sprintf("[mysqld]\nsocket=%s\ndatadir=%s\n%s\n!includedir %s/d\n",
		s.Socket, s.DataDir, strings.Join(files, "\n"), s.root)
	unit := fmt.Sprintf("Id=%s.service\nLoadState=loaded\nActiveState=active\n"+
		"ExecStart={ argv[]=%s --defaults-file=%s/my.cnf ; ignore_errors=no }",
		s.unit, mysqltest.Installed(t, o.Flavour), s.root)
	if err := cmp.Or(os.Mkdir(s.root+"/d", 0o755), os.WriteFile(s.root+"/my.cnf", []byte(options), 0o644),
		os.WriteFile(filepath.Join(units, s.unit+".service"), []byte(unit), 0o644)); err != nil {
		t.Fatal(err)
	}
	return s
}

// TestSiteCertificates: a replica without the certificate of the site is an obstacle until it has one. Then both
// certificates are renewed without a command, and an application that verifies them writes on.
func TestSiteCertificates(t *testing.T) {
	rig.Declare(t)
	units := t.TempDir()
	if err := child.WriteScript(units+"/systemctl", shownUnits, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", units+":"+os.Getenv("PATH"))
	for name, o := range map[string]mysqltest.Options{
		"mysql": {Flavour: mysqltest.MySQL84, Own: true, Persist: true, Args: []string{
			"--plugin-load-add=semisync_source.so", "--rpl-semi-sync-source-timeout=4294967295",
		}},
		"mariadb": {Flavour: mysqltest.MariaDB118, Own: true, Args: []string{"--log-slave-updates"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if o.Flavour.MariaDB() {
				for _, line := range append(health.MariaConfiguration(), health.MariaStartOptions()...) {
					o.Args = append(o.Args, "--"+strings.Replace(line, " = ", "=", 1))
				}
			}
			siteCertificates(t, units, o)
		})
	}
}

func siteCertificates(t *testing.T, units string, o mysqltest.Options) {
	var nobody certtest.Identity
	root, selfSigned, maria := nobody.CA(t, "corp"), nobody.Server(t), o.Flavour.MariaDB()
	ca := root.CA(t, "issuing")
	issue := func() certtest.Identity { return ca.Server(t, "mysql.corp", "127.0.0.1") }
	o.Name = "db1"
	one := startCertified(t, units, o, issue(), ca)
	o.Name = "db2"
	two := startCertified(t, units, o, selfSigned, nobody.CA(t, "other"))
	n := managePair(t, rig.Dir(t), one.Instance, two.Instance, maria, "--source-tls=pinned")
	one.install(n)
	reports := func(server string) {
		t.Helper()
		wait.For(t, "the finding for "+cmp.Or(server, "no server"), func() error {
			r, err := api.OpCheck.Call(t.Context(), n.API())
			got := ""
			for _, f := range append(r.Obstacles, r.Warnings...) {
				if f.ID == health.NoCertificate {
					got += f.Server
				}
			}
			return cmp.Or(err, wait.That(got == server, "got %+v", r))
		})
	}
	writes := func() {
		t.Helper()
		wait.For(t, "a write of an application that verifies the server", func() error {
			login := protocol.ClientConfig{Address: n.Primary(), User: "app", Password: []byte("app")}
			login.TLS, _ = protocol.LoadClientTLS(protocol.TLSFiles{})
			login.TLSMode, login.TLS.RootCAs, login.TLS.ServerName = protocol.TLSVerifyIdentity,
				protocol.Pool(root.Chain), "mysql.corp"
			c, err := protocol.Dial(t.Context(), login)
			if err == nil {
				_, err = c.Exec(t.Context(), "INSERT INTO d.t VALUES (1)")
				_ = c.Quit()
			}
			return err
		})
	}
	writes()
	reports("db2")
	if out, err := n.Run("source", "switch", "db2"); err == nil || !strings.Contains(out, "self-signed") {
		t.Fatalf("the switchover has ended with %v: %s", err, out)
	}
	n.Insist("source", "switch", "db2", "--lock-out")
	n.Stop() // only the settings know the former certificate now
	n.Start()
	wait.For(t, "the status to name the harm", func() error {
		out, _ := n.Run("status")
		return wait.That(strings.Contains(out, "unless they rely on certificates"), "%s", out)
	})
	reports("db2")

	two.write(issue(), ca)
	two.install(n)
	two.reload(maria)
	reports("")
	writes()

	ca = root.CA(t, "next year")
	for _, s := range []certified{one, two} {
		s.write(issue(), ca)
		s.reload(maria)
	}
	n.Stop() // the link logs in again
	n.Start()
	writes()
	n.Insist("source", "switch", "db1")
	writes()
	reports("")

	rig.Execute(t, one.Instance, "GRANT SELECT ON mysql.* TO manager; CREATE USER tool REQUIRE X509")
	reports("")
	generated := nobody.CA(t, "MySQL_Server_Auto_Generated_CA_Certificate")
	two.write(generated.Server(t, "127.0.0.1"), generated)
	two.reload(maria)
	wait.For(t, "the refusal of another CA's key", func() error {
		out, _ := n.Run("server", "list")
		return wait.That(strings.Contains(out, "--accept-key"), "%s", out)
	})
	n.Insist("server", "change", "db2", "--accept-key", "")
	reports("db2db2") // for applications that verify, and for those with a certificate
}
