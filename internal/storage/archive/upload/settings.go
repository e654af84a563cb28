package upload

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
)

// What the status says about the settings of the cluster.
const (
	// SettingsArchived says that the archive has the present settings.
	SettingsArchived = "archived"
	// SettingsPending says that the archive does not have the present settings yet.
	SettingsPending = "not archived yet"
	// SettingsLeftOut says that the settings are not archived, because they have passwords.
	SettingsLeftOut = "left out, because nothing encrypts their passwords: give --archive-identity-file"
)

// storeSettings stores the settings of the cluster after a change. Positions do not count: they change all
// the time, and mean nothing to a cluster that is made from the archive. The list of events is left out,
// because each event would cause an upload.
func (t *term) storeSettings(ctx context.Context) error {
	if err := t.updateKeys(ctx); err != nil {
		return err
	}
	if err := t.checkSettings(ctx); err != nil {
		return err
	}
	if t.common == nil && t.Nodes != nil {
		t.common, t.revision = t.Nodes, 0
	}
	now := t.Stream.Settings()
	if now.Revision == t.revision {
		return nil
	}
	now.Values = archived(now)
	if text := lasting(now); text != t.saved || t.revision == 0 {
		t.noteSettings(SettingsPending, t.saved)
		// First, so that no older release can recover these settings, and drop those that it does not know.
		if err := t.Archive.RaiseMinimum(ctx, t.writer, t.Stream.Status().Node.Format); err != nil {
			return err
		}
		err := t.Archive.Save(ctx, t.writer, archive.Saved{Settings: now, Nodes: t.common})
		if errors.Is(err, archive.ErrNoRecipient) {
			t.noteSettings(SettingsLeftOut, text)
			err = nil
		} else if err == nil {
			t.noteSettings(SettingsArchived, text)
		}
		if err != nil {
			return err
		}
		t.savedAt = time.Now()
		t.checkedAt = t.savedAt
	}
	t.revision = now.Revision
	return nil
}

// A rule of the bucket may remove objects by their age. So the settings must never get old.
const (
	checkSettingsEvery = 10 * time.Minute
	renewSettingsEvery = 12 * time.Hour
)

// checkSettings makes storeSettings store the settings again if they are old, or gone.
func (t *term) checkSettings(ctx context.Context) error {
	if len(t.keys) == 0 || t.revision == 0 || time.Since(t.checkedAt) < checkSettingsEvery {
		return nil
	}
	has, err := t.Archive.HasSettings(ctx)
	if err != nil {
		return err
	}
	t.checkedAt = time.Now()
	if !has {
		t.Log.Warn("the settings of the cluster are gone from the archive; storing them again",
			"next_step", "check the lifecycle rules of the store")
	}
	if !has || time.Since(t.savedAt) >= renewSettingsEvery {
		t.revision = 0
	}
	return nil
}

// archived returns the settings without the events, the rows that rewinds have removed, and the password for backups.
func archived(s meta.Settings) map[string]json.RawMessage {
	values := journal.Without(s.Values)
	maps.DeleteFunc(values, func(key string, _ json.RawMessage) bool {
		return strings.HasPrefix(key, formats.RewindFilePrefix) || key == formats.NotifiedKey ||
			key == formats.SeenBackupsKey || key == formats.HeardKey ||
			key == formats.CompareLoginKey || key == formats.SettlingKey || key == formats.MaintenanceKey ||
			key == formats.LateKey || key == formats.LateReadKey // the state has these two
	})
	return values
}

// lasting returns the settings without positions and events, as text.
func lasting(s meta.Settings) string {
	values := archived(s)
	delete(values, Key)
	for key := range values {
		if strings.HasPrefix(key, formats.SlotPrefix) {
			values[key] = json.RawMessage("{}")
		}
	}
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(values)) {
		text.WriteString(key + "\x00" + string(values[key]) + "\x00")
	}
	return text.String()
}

func (u *Uploader) noteSettings(what, saved string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.settings, u.saved = what, saved
}

// settingsState says whether the archive has the present settings. storeSettings notices a change only at its
// next turn. The caller holds u.mu.
func (u *Uploader) settingsState(present meta.Settings) string {
	if u.settings == SettingsArchived && lasting(present) != u.saved {
		return SettingsPending
	}
	return u.settings
}
