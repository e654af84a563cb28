package main

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

// TestNewSettings: the status must name each setting with which 0.10.0 would not start.
func TestNewSettings(t *testing.T) {
	const format = 12
	released := surfaceLines(t, releasedSurface)
	for _, s := range config.Settings() {
		flag := "flag kingbus serve --" + s.Key
		if s.Secret {
			flag += "-file"
		}
		known := slices.Contains(released, flag)
		if since := config.Since(s.Key); !s.Command && known != (since <= format) {
			t.Errorf("config.Since(%q) is %d; 0.10.0 knows it: %v", s.Key, since, known)
		}
	}
}

// lateOutput gives a single node the time to lead, and to raise its format.
type lateOutput struct{ once sync.Once }

func (o *lateOutput) Write(b []byte) (int, error) {
	o.once.Do(func() { time.Sleep(2 * time.Second) })
	return len(b), nil
}

// TestExportKeepsFormat: the previous release still opens a directory after a slow export.
func TestExportKeepsFormat(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(unpack(t, "one-node.tar.zst"), "one")
	var errs strings.Builder
	args := []string{"export", "--data-dir", dir, "--file", "current", "--out", "-"}
	if code := run(t.Context(), args, cli.Process{Stdout: &lateOutput{}, Stderr: &errs}); code != 0 {
		t.Fatalf("exit code %d: %s", code, &errs)
	}
	previous := cluster.Config{Peering: cluster.Peering{MaxFormat: formats.Newest - 1}}
	s, err := stream.Open(stream.Config{Dir: dir, Cluster: previous})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
