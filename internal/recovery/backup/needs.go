package backup

import (
	"slices"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/archive/backups"
)

// NeedsOf returns what a scratch server cannot replay of a source, unless its backup has it. The state must have
// instance.Files.
func NeedsOf(source instance.State) (needs []backups.Need) {
	if len(source.Storage.Outside) > 0 {
		needs = append(needs, backups.NeedsOutside)
	}
	if source.MariaDB() && len(source.Storage.Encrypted) > 0 { // a MySQL creates keys of its own
		needs = append(needs, backups.NeedsKeys)
	}
	for _, name := range source.Libraries.Needed() {
		if !slices.Contains(instance.UsualLibraries, source.Libraries[name]) {
			needs = append(needs, backups.NeedsPlugin(name))
		}
	}
	return needs
}
