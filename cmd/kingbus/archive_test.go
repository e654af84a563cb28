package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
	"kingbus/test/kit/clitest"
	"kingbus/test/kit/s3test"
)

// TestArchiveBucket: the archive is in a bucket, and the store goes away.
func TestArchiveBucket(t *testing.T) {
	t.Parallel()
	bucket := s3test.VersityGW(t)
	dir, files := makeFolder(t)
	d := serveNode(t, dir, "--archive", bucket.URL("a/b"), "--archive-lag", "200ms")
	d.awaitStatus("a complete archive", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Files == 1 && st.Archive.BehindBytes == 0 && st.Archive.Error == ""
	})
	d.want(0, []string{"compared 2 files"}, "archive", "verify")
	out := filepath.Join(t.TempDir(), "out")
	d.want(0, nil, "archive", "get", "binlog.000001", "--out", out, "--archive", bucket.URL("a/b"))
	if got := read(t, out); !bytes.Equal(got, files["binlog.000001"]) {
		t.Errorf("%d bytes differ from %d", len(got), len(files["binlog.000001"]))
	}
	bucket.Process.Kill()
	d.want(1, []string{"the archive does not answer", "check the store"}, "archive", "list")
	if st := d.awaitStatus("the node", func(st api.Status) bool { return st.Ready }); st.Archive == nil {
		t.Error("the status does not show the archive")
	}
	if code := d.stop(); code != 0 {
		t.Errorf("the node ended with %d", code)
	}
}

// TestArchive: two nodes archive a binlog, whichever of them leads. The commands work on each node, and
// without any. A third setting is wrong on one of them.
func TestArchive(t *testing.T) {
	t.Parallel()
	dir, files := makeFolder(t)
	folder, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(call(t, nil, "archive", "key").stdout), 0o600); err != nil {
		t.Fatal(err)
	}
	settings := []string{"--archive", "file://" + folder, "--archive-identity-file", key, "--archive-lag", "200ms"}
	n1, n2 := newMember(t, "n1", settings...), newMember(t, "n2", "--join")
	n1.dir = dir
	n1.start()
	complete := func(m *member) api.Status {
		t.Helper()
		return m.awaitStatus("a complete archive", func(st api.Status) bool {
			a := st.Archive
			return a != nil && a.Files == 1 && a.BehindBytes == 0 && a.Settings == upload.SettingsArchived
		})
	}
	if a := complete(n1).Archive; a.Error != "" || !a.Encrypted || a.Oldest.Unix() != 1700000000 || a.Newest.IsZero() {
		t.Errorf("%+v", a)
	}
	direct := settings[:4]
	for _, args := range [][]string{nil, direct} {
		n1.want(
			0,
			[]string{"binlog.000001", "whole", "in parts", "2 files"},
			append([]string{"archive", "list"}, args...)...)
		n1.want(0, []string{"read 2 files"}, append([]string{"archive", "verify"}, args...)...)
		for name, content := range files {
			out := filepath.Join(t.TempDir(), name)
			n1.want(0, []string{"wrote " + out}, append([]string{"archive", "get", name, "--out", out}, args...)...)
			if got, err := os.ReadFile(out); err != nil || !bytes.Equal(got, content) {
				t.Errorf("%s: %d bytes differ from %d: %v", name, len(got), len(content), err)
			}
		}
		n1.want(1, nil, append([]string{"archive", "get", "binlog.000003", "--out", "-"}, args...)...)
	}
	n1.want(0, []string{"compared 2 files"}, "archive", "verify")
	n1.want(1, nil, "archive", "verify", direct[0], direct[1]) // without the key
	env := []string{"KINGBUS_ARCHIVE_IDENTITY_FILE=" + key}
	if r := call(t, env, "archive", "verify", direct[0], direct[1]); r.code != 0 {
		t.Errorf("with the key in the environment: %+v", r)
	}

	// The new setting is only on one node.
	n2.start()
	n1.want(0, []string{"n2 is a voter now"}, "node", "add", "n2", n2.addr)
	n1.transferTo(n2)
	for _, m := range []*member{n1, n2} {
		m.awaitStatus("the difference", func(st api.Status) bool {
			return st.Archive != nil && strings.Contains(st.Archive.Error, "n2, has no --archive") &&
				len(st.Archive.Differs) == 1
		})
	}
	n2.want(1, []string{"no archive"}, "archive", "list")
	n2.stop()
	n2.args = append(n2.args, "--archive", "s3:/backups/kingbus")
	n2.start()
	n1.transferTo(n2)
	n1.awaitStatus("the wrong address", func(st api.Status) bool {
		return st.Ready && st.Archive != nil && strings.Contains(st.Archive.Error, "--archive: ")
	})
	n2.stop()
	n2.args = append([]string{"--join"}, settings...)
	n2.start()
	n1.transferTo(n2)
	n1.awaitStatus("the report of n2", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Node == "n2" && st.Archive.Files == 1
	})
	if a := complete(n1).Archive; a.Node != "n2" || a.Error != "" || len(a.Differs) > 0 {
		t.Errorf("%+v", a)
	}

	n1.want(0, []string{"compared this node with n2", "no difference"}, "archive", "verify")
	n2.stop()
	n1.want(8, []string{"not all nodes were compared"}, "archive", "verify")
	n2.start()
	complete(n1)
	verifyDamagedFile(t, folder, n1)
	n1.stop()
	n2.stop()
	verifyDamagedSettings(t, folder, direct)
}

// verifyDamagedFile damages a binlog file in the archive in a folder, and asks a node.
func verifyDamagedFile(t *testing.T, folder string, n1 *member) {
	t.Helper()
	var l inspect.Listing
	if err := json.Unmarshal([]byte(n1.want(0, nil, "archive", "list", "--json").stdout), &l); err != nil {
		t.Fatal(err)
	}
	object := filepath.Join(folder, l.Files[0].Object)
	content, err := os.ReadFile(object)
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)/2]++
	if err := os.WriteFile(object, content, 0o600); err != nil {
		t.Fatal(err)
	}
	n1.want(4, []string{"DAMAGED: binlog.000001"}, "archive", "verify")
}

// verifyDamagedSettings damages the settings in the archive in a folder. flags name the archive.
func verifyDamagedSettings(t *testing.T, folder string, flags []string) {
	t.Helper()
	saved, _ := filepath.Glob(filepath.Join(folder, "settings", "*"))
	for _, name := range saved {
		if err := os.Truncate(name, 250); err != nil {
			t.Fatal(err)
		}
	}
	r := call(t, nil, append([]string{"archive", "verify"}, flags...)...)
	if !strings.Contains(r.stdout, "DAMAGED: settings") {
		t.Errorf("%+v", r)
	}
}

// TestRecoverAsks: an archive that is not encrypted has no settings. On a terminal, the recovery asks for the most
// important ones.
func TestRecoverAsks(t *testing.T) {
	t.Parallel()
	dir, _ := makeFolder(t)
	url := "file://" + t.TempDir()
	old := serveNode(t, dir, "--archive", url, "--archive-lag", "200ms")
	old.awaitStatus("a complete archive", func(st api.Status) bool {
		return st.Archive != nil && st.Archive.Files == 1 && st.Archive.BehindBytes == 0
	})
	old.stop()
	source := freeAddress(t)
	_, port, _ := strings.Cut(source, ":")
	for _, tc := range []struct {
		answers    string
		user, from string // the account and the source of the new cluster
		unsaid     string // a step that is done already
	}{
		{source + "\nrepl\nhunter2\nrep@10.%\nhunter3\n", "rep",
			"host 127.0.0.1, user repl, port " + port + ", a password", "source change"},
		{"\n\n", "", "no settings", "Create the other"},
	} {
		keyboard, terminal := clitest.OpenTerminal(t)
		if _, err := keyboard.WriteString("recover\n" + tc.answers); err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(t.TempDir(), "new")
		r := callWith(t, terminal, nil, "recover", "--data-dir", dir, "--from-archive", url, "--take-over-archive")
		if r.code != 0 || strings.Contains(r.stdout, tc.unsaid) || !strings.Contains(r.stdout, "accounts again") {
			t.Fatalf("%+v", r)
		}
		if !strings.Contains(r.stdout, "event from 2023-11-14T22:13:20Z") || !strings.Contains(r.stdout, "5555:1-600") {
			t.Errorf("the plan lacks the time or the GTIDs of the end:\n%s", r.stdout)
		}
		d := serveNode(t, dir)
		d.want(0, []string{tc.user}, "user", "list")
		d.want(0, []string{tc.from}, "source", "show")
		d.stop()
	}
}

// TestNoArchive: the commands do not take a folder with other files for an empty archive.
func TestNoArchive(t *testing.T) {
	url := "file://" + filepath.Dir(writeFile(t, "photo.jpg", "x"))
	for _, args := range [][]string{
		{"archive", "list", "--archive", url},
		{"archive", "verify", "--archive", url},
		{"recover", "--data-dir", t.TempDir(), "--from-archive", url},
	} {
		if r := call(t, nil, args...); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "photo.jpg") {
			t.Errorf("%v: %+v", args, r)
		}
	}
}

// TestArchiveSettings: `kingbus config check` finds mistakes. A node starts nevertheless.
func TestArchiveSettings(t *testing.T) {
	t.Parallel()
	key := writeFile(t, "key", call(t, nil, "archive", "key").stdout)
	dir := t.TempDir()
	for settings, want := range map[string]string{
		"archive: file://" + dir: "is fine",
		"archive: file://" + dir + "/\narchive-identity-file: " + key: "is fine",
		"archive: s3:/bucket":                                                      "--archive: ",
		"archive: https://s3/bucket":                                               "endpoint=https://s3",
		"archive: file://host/folder":                                              "--archive: ",
		"archive: /srv/archive":                                                    "write file:///srv/archive",
		"archive: s3://user:" + secret + "@b/p":                                    "--archive: ",
		"archive: file:///a\narchive-recipient: age1x":                             "is no public key of age",
		"archive: file:///a\narchive-recipient: AGE-SECRET-KEY-1X":                 "is a private key",
		"archive: file:///a\narchive-identity-file: " + dir + "/no":                "--archive-identity-file: ",
		"archive: file:///a\narchive-identity-file: " + writeFile(t, "pw", secret): "has no private key",
		"archive: file:///a\narchive-compression: gzip":                            "neither zstd nor none",
		"archive-identity-file: " + key:                                            "no archive",
	} {
		file := writeFile(t, "kingbus.yaml", "data-dir: "+dir+"/data\n"+settings+"\n")
		r := call(t, nil, "config", "check", file)
		if !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("%s\n%s%s", settings, r.stdout, r.stderr)
		}
	}
}
