package ports

import (
	"log/slog"
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/logins"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

// emptyCluster has no settings and no source.
type emptyCluster struct {
	fleet.Stream
	fleet.Host
}

func (emptyCluster) Settings() meta.Settings { return meta.Settings{} }
func (emptyCluster) Status() stream.Status   { return stream.Status{} }
func (emptyCluster) Source() string          { return "" }

// The weekly comparison keeps a session at the source for hours, which must not raise direct_clients.
func TestBackupIsNoClient(t *testing.T) {
	var c emptyCluster
	a := Applications{ApplicationsConfig: ApplicationsConfig{
		Settings: &config.Config{}, Following: logins.NewCurrent(), Fleet: fleet.New(c, c, nil),
		Users: account.NewStore(c, slog.New(slog.DiscardHandler)),
	}}
	got := a.withoutOwn([]instance.Origin{{User: health.BackupUser}, {User: "shop"}})
	if len(got) != 1 || got[0].User != "shop" {
		t.Errorf("got %+v", got)
	}
}
