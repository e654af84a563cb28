package main

import (
	"path/filepath"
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

// TestNewSettings: the status must name each setting with which an earlier release would not start.
func TestNewSettings(t *testing.T) {
	for commit, format := range map[string]uint16{"37f32b75": 8, "f938cb41": 9, "58629754": 10, "37f49e19": 11} {
		released := string(read(t, "testdata/surface/"+commit+".txt"))
		for _, s := range config.Settings() {
			flag := " --" + s.Key
			if s.Secret {
				flag += "-file"
			}
			known := strings.Contains(released, "kingbus serve"+flag+"\n")
			if since := config.Since(s.Key); !s.Command && known != (since <= format) {
				t.Errorf("config.Since(%q) is %d; the release of format %d knows it: %v", s.Key, since, format, known)
			}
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
