package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/store"
)

// productionChoices are the flags that --production sets, or reports on. off is printed if a setting has no value.
var productionChoices = []struct{ flag, value, off, meaning string }{
	{"failover", "auto", "off", "whether kingbus replaces a lost source by itself"},
	{"failover-limit", "3", "1", "automatic failovers an hour"},
	{"rejoin", "rewind", "off", "how a former source becomes a replica again"},
	{"inject-empty", "true", "false", "whether kingbus settles harmless errant transactions"},
	{"archive-retain-age", "14d", "0", "how long the archive keeps backups and the binlog"},
	{"primary-listen", "0.0.0.0:6446", "none", "where applications connect"},
	{"primary-networks", "", "all", "who may connect there"},
	{"archive-gid", "", "", "the group that owns the archive's directory"},
}

// choose sets the flags of --production that the operator has not given.
func (in *initializer) choose() error {
	flags := in.Cmd.Flags()
	if flags.Changed("archive-gid") && (!in.production || in.archiveGID < 1 || in.archiveGID >= 1<<31) {
		return cli.UsageError("--archive-gid needs --production, and the number of a group other than root")
	}
	for _, c := range productionChoices {
		if in.production && c.value != "" && !flags.Changed(c.flag) {
			if err := flags.Set(c.flag, c.value); err != nil {
				return err
			}
		}
	}
	return nil
}

// asksForNetworks reports whether the operator has to say who may use the port for applications.
func (in *initializer) asksForNetworks() bool {
	listen := in.FlagTexts("primary-listen")["primary-listen"]
	host, _, _ := input.Address(listen) // Local reports the error
	return listen != "" && (in.production || !variable.IsLoopback(host))
}

func networksAnswer(answer string) (string, error) {
	list, err := input.ParseNetworks(answer)
	if err == nil && len(list) == 0 {
		err = errors.New("name at least one network, or answer all")
	}
	return answer, err
}

// prepareArchive looks at the directory of the archive, if it has one, and with --production gives it to a group.
// Without that flag, files in it cause only a warning, because `kingbus recover` may follow.
func (in *initializer) prepareArchive(ctx context.Context, dir string) error {
	found, _ := os.ReadDir(dir) // there may be no directory, or only the service may read it
	used := slices.ContainsFunc(found, func(f os.DirEntry) bool {
		return f.Name() != "lost+found" && f.Name() != ".snapshot" // file systems create these
	})
	const text = "%s is not empty, and a new cluster needs an empty archive. If the cluster of that archive " +
		"still runs, use `kingbus join`. If all its nodes are lost, use `kingbus recover --from-archive` with --init"
	switch {
	case used && in.production:
		return cli.UsageError(text+". Nothing was changed", dir)
	case used:
		in.Warn(fmt.Sprintf(text, dir))
	case in.production && dir != "":
		return in.Machine.ShareArchive(ctx, dir, in.archiveGID)
	}
	return nil
}

// noteChosen takes the choices from the settings, because an earlier run may have written them.
func (in *initializer) noteChosen(cfg *config.Config) {
	if !in.production {
		return
	}
	texts := cfg.Texts()
	if gid := enroll.SharedGID(store.Dir(cfg.Archive.URL)); gid != 0 {
		texts["archive-gid"] = strconv.Itoa(gid)
	}
	in.chosen = map[string]string{}
	for _, c := range productionChoices {
		if value := cmp.Or(texts[c.flag], c.off); value != "" {
			in.chosen[c.flag] = value
		}
	}
}

func chosenText(chosen map[string]string) string {
	if chosen == nil {
		return ""
	}
	text := "\n\nChosen for production:"
	for _, c := range productionChoices {
		if value, is := chosen[c.flag]; is {
			text += fmt.Sprintf("\n  %-18s  %-12s  %s", c.flag, value, c.meaning)
		}
	}
	return text + "\nNo finding is accepted. At the end, `kingbus check --alike` shows what you have to decide."
}
