package node

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

// TestNewerFolder: a node that is too old for its data folder is refused, whatever part of the folder
// a newer version has written. So a service does not start it again and again after a downgrade.
func TestNewerFolder(t *testing.T) {
	for name, change := range map[string]func(b []byte){
		"":          nil, // the format of the cluster
		"node":      func(b []byte) { b[bytes.IndexByte(b, '1')] = '9' },
		"hardstate": func(b []byte) { b[7], b[4096+7] = 9, 9 },
		"log/*.seg": func(b []byte) { b[8] = 9 },
	} {
		dir := t.TempDir()
		peering := cluster.Peering{}
		if name == "" {
			peering.MaxFormat = formats.Newest + 1
		}
		s, err := stream.Open(stream.Config{Dir: dir, Cluster: cluster.Config{Peering: peering}})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if change != nil {
			rewrite(t, filepath.Join(dir, name), change)
		}
		cfg, err := config.Load(config.Input{Flags: map[string]string{
			"data-dir": dir, "mysql-listen": "127.0.0.1:0", "admin-listen": "127.0.0.1:0",
		}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cfg.CheckServe(); err != nil {
			t.Fatal(err)
		}
		n, err := New(cfg, slog.New(slog.DiscardHandler), nil, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := n.Run(t.Context()); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: got %v, want ErrRefused", name, err)
		}
	}
}

// rewrite changes the files that match a pattern.
func rewrite(t *testing.T, pattern string, change func(b []byte)) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no %s: %v", pattern, err)
	}
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		change(b)
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
