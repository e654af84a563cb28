package node

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/maintenance"
	"kingbus/internal/failover/switchover"
	"kingbus/internal/node/inspection"
	"kingbus/internal/node/removal"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/token"
	"kingbus/internal/storage/archive/upload"
)

// newMaintenance returns the part that makes this machine safe to restart.
func (n *Node) newMaintenance(commands *switchover.Commands) *maintenance.Keeper {
	boot := inspection.Boot() + os.Getenv("BOOT_ID") // from our unit, because only that one changes with a container
	var marker, backup string
	if dirs := filepath.SplitList(os.Getenv("RUNTIME_DIRECTORY")); len(dirs) > 0 {
		marker, backup = filepath.Join(dirs[0], "maintenance"), filepath.Join(filepath.Dir(dirs[0]), "kingbus-backup")
	}
	return maintenance.New(maintenance.Config{
		Name: n.cfg.Peers.Name, Log: n.log.With("part", "maintenance"), Fleet: n.servers, Group: n.stream.Cluster(),
		Boot: boot, Marker: marker, Backup: backup, InPod: os.Getenv("KUBERNETES_SERVICE_HOST") != "",
		MoveAway: commands.MoveAway, Announce: n.watcher.Announce,
		Note: func(ctx context.Context, what string) {
			n.journal.Note(ctx, journal.Event{Kind: journal.SettingChanged, What: what})
		},
	})
}

// removals returns the record of the secrets that removed nodes had.
func (n *Node) removals() removal.Book {
	return removal.Book{Settings: n.stream, Members: n.stream.Cluster().Members, Secrets: n.secrets}
}

// secrets returns those of this node that give access to rows.
func (n *Node) secrets() map[check.SecretKind][]string {
	lines := func(setting string) []string {
		given := n.cfg.Given()
		i := slices.IndexFunc(given, func(g config.Given) bool { return g.Key == setting })
		if i < 0 {
			return nil
		}
		text, _ := textfile.Read(given[i].Value, textfile.MaxSize) // without that file, the node has no such secret
		isComment := func(line string) bool { return strings.HasPrefix(line, "#") }
		return slices.DeleteFunc(strings.Split(text, "\n"), isComment)
	}
	now := n.stream.Settings()
	var archive upload.Recipients
	_ = json.Unmarshal(now.Values[upload.RecipientsKey], &archive) // a plain archive has none
	backup, _ := password.BackupOf(now)
	source, _ := follow.Decode(now.Values[follow.Key])
	all := map[check.SecretKind][]string{
		check.PeerSecret: lines("peer-secret-file"), check.Passwords: {backup.Password, source.Password},
	}
	if strings.HasPrefix(n.cfg.Archive.URL, "s3:") {
		all[check.BucketLogin] = []string{os.Getenv("AWS_SECRET_ACCESS_KEY")}
	}
	for _, key := range config.URLKeys() {
		address, _ := n.addressFor(key) // an invalid one opens nothing
		all[check.Notifications] = append(all[check.Notifications], address.Reveal())
	}
	for _, s := range n.servers.Now().Managed() {
		all[check.Passwords] = append(all[check.Passwords], s.Password)
	}
	if n.cfg.Archive.IdentityFile != "" { // with only the public keys, a node cannot read the archive
		all[check.ArchiveKey] = archive.Keys
	}
	if !token.Off(now) {
		all[check.Tokens] = slices.Concat(lines("admin-token-file"), lines("admin-read-token-file"))
	}
	return all
}
