package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/keys"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// verifying is a site whose node has a CA, and pins the keys of its servers.
type verifying struct {
	*site
	ca *keys.Authority
	// pems has the keys and certificates. The servers can read it.
	pems string
}

// TestVerification: a replica verifies the node, and commands verify that replica.
func TestVerification(t *testing.T) {
	rig.Declare(t)
	long := need.More(t, false, true)
	flavours := need.More(t, *faultFlavours, "mariadb-11.8,mysql-8.4")
	t.Parallel()
	for flavour := range strings.SplitSeq(flavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			v := newVerifying(t, mysqltest.Flavour(flavour))
			replica := v.addReplica(v.create(v.source))
			file := v.install(replica)
			v.awaitCA(replica, file)
			v.changeKey(replica)
			if long {
				v.loseCA(replica, file)
			}
			v.source.Kill()
			v.node.Await("the loss", func(st api.Status) bool { return !st.Source.Connected })
			v.ask("failover", "db2")
			v.query(replica, "INSERT INTO d.quiet VALUES (-1)")
		})
	}
}

func newVerifying(t *testing.T, flavour mysqltest.Flavour) *verifying {
	cert, key, err := keys.NewAuthority(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	v := &verifying{site: &site{T: t}, pems: mysqltest.OpenDir(t)}
	v.ca, err = keys.ParseAuthority(cert, key)
	v.must(err)
	ca := v.write("ca", cert, key)
	v.site = newSource(t, flavour, "file://"+t.TempDir(), func(o *mysqltest.Options) {
		file := v.issue(o.Name, "127.0.0.1")
		o.Args = append(o.Args, "--ssl-cert="+file, "--ssl-key="+file, "--ssl-ca="+ca)
	})
	own := v.issue("n1", "127.0.0.1")
	v.node.Args = append(v.node.Args, "--source-tls=pinned", "--ca-cert", ca, "--ca-key", ca, "--tls-cert", own,
		"--tls-key", own)
	v.startNode()
	v.awaitArchive()
	return v
}

func (v *verifying) write(name string, cert, key []byte) string {
	path := filepath.Join(v.pems, name+".pem")
	v.must(os.WriteFile(path, slices.Concat(cert, key), 0o644))
	return path
}

// issue writes a new key with its certificate.
func (v *verifying) issue(name, host string) string {
	cert, key, err := v.ca.Issue([]string{host}, time.Now())
	v.must(err)
	return v.write(name, cert, key)
}

// install runs `kingbus server install` under a systemd that has only this server. It returns the path of the CA.
func (v *verifying) install(db *mysqltest.Instance) string {
	root := mysqltest.OpenDir(v.T)
	v.must(os.Mkdir(root+"/d", 0o755))
	v.must(
		os.WriteFile(
			root+"/my.cnf",
			fmt.Appendf(nil, "[mysqld]\nsocket=%s\ndatadir=%s\nssl_cert=%s\n!includedir %s/d\n",
				db.Socket, db.DataDir, filepath.Join(v.pems, db.Name+".pem"), root),
			0o644,
		),
	)
	v.must(child.WriteScript(root+"/systemctl", fmt.Sprintf(`#!/bin/sh
case "$*" in
show*' mysql.service')
	printf 'Id=mysql.service\nLoadState=loaded\nActiveState=active\nExecStart={ argv[]=%s ; ignore_errors=no }' ;;
is-*) exit 1 ;;
esac
`, v.mysqld+" --defaults-file="+root+"/my.cnf"), 0o755))
	for _, want := range []string{"tell the cluster", "Nothing was changed"} {
		cmd := rig.Command(v.Context(), v.T, "server", "install", "--no-handover", "--admin-token-file",
			v.node.TokenFile(), "--admin", fmt.Sprint("http://127.0.0.1:", v.node.AdminPort))
		cmd.Env = append(cmd.Env, "PATH="+root+":"+os.Getenv("PATH"))
		out, _ := cmd.CombinedOutput() // each failure lacks the text
		rig.Wants(v.T, string(out), want, "Next: ")
	}
	return filepath.Join(root, "d", mysqlctl.ClusterCAFile)
}

// awaitCA waits until a replica has connected with a CA, or with "" without one, and then gets a new transaction.
func (v *verifying) awaitCA(db *mysqltest.Instance, file string) {
	wait.For(v, "the CA "+file, func() error {
		var channel map[string]string
		login := mysqlctl.Server{Host: "127.0.0.1", Port: uint16(db.Port), User: "dba", Password: rig.Password}
		err := mysqlctl.On(v.Context(), login, func(c mysqlctl.Conn) (err error) {
			channel, _, err = c.Channels(v.Context())
			return err
		})
		return wait.That(
			err == nil && channel["Replica_IO_Running"] == "Yes" && channel["Source_SSL_CA_File"] == file &&
				channel["Source_SSL_Verify_Server_Cert"] == "Yes" == (file != ""),
			"%v, %v",
			channel,
			err,
		)
	})
	v.query(v.source, fmt.Sprintf("INSERT INTO d.quiet VALUES (%d)", 100+v.numbers.Add(1)))
	v.awaitReplica(db)
}

// changeKey gives a replica a key that the cluster does not know, and accepts it in the end.
func (v *verifying) changeKey(db *mysqltest.Instance) {
	file, reload := v.issue(db.Name, "127.0.0.1"), "SET sql_log_bin = 0; ALTER INSTANCE RELOAD TLS; SET sql_log_bin = 1"
	if v.flavour.MariaDB() {
		reload = "FLUSH LOCAL SSL"
	}
	v.query(db, reload)
	pair, err := textfile.ReadKeyPair(file, file)
	v.must(err)
	key, alias := wire.KeyFingerprint(pair.Leaf), fmt.Sprint("localhost:", db.Port)
	refusal := []string{"did not send the password", "server change db2 --accept-key " + key, "add --accept-key " + key}

	var made backups.Manifest
	create := append([]string{"backup", "create", "--from", alias + "," + v.source.Addr()}, v.login...)
	rig.Wants(v.T, v.run(0, &made, create...), refusal...)
	if made.Server.Name != v.source.Addr() {
		v.Fatalf("the backup is of %s", made.Server.Name)
	}
	search := slices.Concat([]string{"binlog", "search", "--server", alias, "--table", "d.quiet"}, v.login, v.archive)
	for _, args := range [][]string{
		search,
		slices.Concat([]string{"restore", "table", "d.gone", "--server", alias, "--dry-run"}, v.login, v.archive),
		slices.Concat([]string{"restore", "replay", alias, "--to", "latest"}, v.login, v.archive),
	} {
		out, _ := rig.Command(v.Context(), v.T, args...).CombinedOutput()
		rig.Wants(v.T, string(out), refusal...)
	}
	for _, args := range [][]string{
		{"restore", "replay", alias, "--to", "latest"}, {"check", alias}, {"server", "options", alias},
		{"server", "prepare", "db2=" + alias, "--yes"}, {"server", "compare", "db2"},
	} {
		out, _ := v.node.Run(append(args, v.login...)...)
		rig.Wants(v.T, out, refusal...)
	}
	v.run(0, &made, append(create, "--accept-key", key)...)
	if made.Server.Name != alias {
		v.Fatalf("with --accept-key, the backup is of %s", made.Server.Name)
	}
	v.ask("server", "change", "db2", "--accept-key", key)
	if out, _ := rig.Command(v.Context(), v.T, search...).CombinedOutput(); !strings.Contains(string(out), "d.quiet") ||
		strings.Contains(string(out), key) {
		v.Fatalf("the search does not know the accepted key: %s", out)
	}
}

// loseCA takes away what a replica needs to verify the node. It must replicate nevertheless.
func (v *verifying) loseCA(db *mysqltest.Instance, file string) {
	v.issue("n1", "elsewhere.example")
	v.awaitCA(db, "")
	v.must(os.Rename(file, file+".away")) // as on a replaced machine
	v.issue("n1", "127.0.0.1")
	wait.For(v, "the leader to give up", func() error {
		ca, err := api.OpGetReplicaCA.Call(v.Context(), v.node.API())
		return wait.That(err == nil && len(ca.Files) == 0, "%+v, %v", ca.Files, err)
	})
	v.awaitCA(db, "")
	v.must(os.Rename(file+".away", file))
	v.ask("server", "change", "db2", "--cluster-ca", file)
	v.awaitCA(db, file)

	v.must(os.Rename(file, file+".away"))
	v.query(db, "STOP REPLICA; START REPLICA")
	wait.For(v, "the failed handshake", func() error {
		status := v.query(db, "SHOW REPLICA STATUS")
		return wait.That(slices.Contains(status[0], "2026"), "%v", status)
	})
	wait.For(v, "the warning", rig.Paced(rig.CommandPause, func() error {
		out, _ := v.node.Run("check", "--all") // the site does not reach all goals
		return wait.That(strings.Contains(out, "[nodes_untrusted]"), "%s", out)
	}))
	v.ask("server", "rejoin", "db2")
	v.must(os.Rename(file+".away", file))
	v.ask("server", "change", "db2", "--cluster-ca", file)
	v.awaitCA(db, file)
}
