package binlogs

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/recovery/backup/scratch"
)

// scratchFlags are the flags of the commands that run a scratch server.
type scratchFlags struct{ mysqld, runAs, workDir string }

func (s *scratchFlags) add(f *pflag.FlagSet) {
	f.StringVar(&s.mysqld, "mysqld", "", "`path` of the mysqld or mariadbd for the scratch server "+
		"(default: the installed one)")
	f.StringVar(&s.runAs, "run-as", "", "`user` of the scratch server if kingbus runs as root "+
		"(default: the owner of the data, or mysql)")
	f.StringVar(&s.workDir, "work-dir", scratch.DefaultParent, "`directory` for the temporary copy of the data")
}

// parseVariables returns the values of --variable by their names.
func parseVariables(options []string) (map[string]string, error) {
	all, known := map[string]string{}, slices.Concat(sysvar.Syncs, scratch.Inherited)
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		if name = strings.ReplaceAll(name, "-", "_"); value == "" || !slices.Contains(known, name) {
			return nil, cli.UsageError("--variable needs NAME=VALUE, with one of %s", strings.Join(known, ", "))
		}
		all[name] = value
	}
	return all, nil
}
