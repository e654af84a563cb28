package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/repair"
)

// TestRecoverDamagedNode: a single node does not start, because a byte on its disk has changed. The
// operator recovers it. Before that, the command says what is lost.
func TestRecoverDamagedNode(t *testing.T) {
	dir, files := makeFolder(t)
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.seg"))
	if err != nil {
		t.Fatal(err)
	}
	active := segments[len(segments)-1]
	b := read(t, active)
	damaged := []byte(string(b))
	damaged[8000] ^= 1
	if err := os.WriteFile(active, damaged, 0o600); err != nil {
		t.Fatal(err)
	}
	r := call(t, nil, "serve", "--data-dir", dir, "--mysql-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0")
	if r.code == 0 || !strings.Contains(r.stderr, "kingbus recover") {
		t.Errorf("a node with a corrupted log: code %d\n%s", r.code, r.stderr)
	}
	r = call(t, nil, "recover", "--data-dir", dir)
	t.Logf("recover:\n%s%s", r.stdout, r.stderr)
	for _, want := range []string{
		"binlog lost", "to at least binlog.000002:", "11111111-2222-3333-4444-555555555555:", active,
	} {
		if !strings.Contains(r.stdout, want) {
			t.Errorf("the plan lacks %q", want)
		}
	}
	r = call(t, nil, "recover", "--data-dir", dir, "--yes")
	if r.code != 1 || !strings.HasSuffix(r.stderr, "--yes --despite corrupt\n") {
		t.Fatalf("without --despite: %+v", r)
	}
	var done repair.Recovered
	r = call(t, nil, "recover", "--data-dir", dir, "--json", "--yes", "--despite", "corrupt")
	if err := json.Unmarshal([]byte(r.stdout), &done); err != nil || r.code != 0 || !done.Done ||
		int(done.Lost.To.Pos) != len(files["binlog.000002"]) || done.Lost.GTIDs.IsEmpty() {
		t.Errorf("code %d, %v: %s%s", r.code, err, r.stdout, r.stderr)
	}
	if kept := read(t, active+".damaged"); string(kept) != string(damaged) {
		t.Errorf("the corrupted segment had %d bytes, and %d are left", len(damaged), len(kept))
	}
	d := serveNode(t, dir, "--node-name", "n1")
	r = d.want(0, nil, "export", "--file", done.End.File, "--out", "-")
	whole := string(files[done.End.File])
	if !strings.HasPrefix(whole, r.stdout) || len(r.stdout) != int(done.End.Pos) {
		t.Errorf("%s has %d bytes, want %d", done.End.File, len(r.stdout), done.End.Pos)
	}
}

// TestRecoverUnreadDamage: an old segment is damaged, and nobody has read it since. The plan must
// name the part of the binlog, and the next steps must say how to get rid of it.
func TestRecoverUnreadDamage(t *testing.T) {
	dir, _ := makeFolder(t)
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.seg"))
	if err != nil {
		t.Fatal(err)
	}
	b := read(t, segments[0])
	b[8000] ^= 1
	if err := os.WriteFile(segments[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	r := call(t, nil, "recover", "--data-dir", dir, "--yes", "--despite", "corrupt")
	for _, want := range []string{
		"\nunreadable     binlog.000001:", "2. Purge the unreadable part", "kingbus binlog purge --to binlog.000002`",
	} {
		if r.code != 0 || !strings.Contains(r.stdout, want) {
			t.Errorf("code %d, the output lacks %q:\n%s%s", r.code, want, r.stdout, r.stderr)
		}
	}
}
