package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/node"
	"kingbus/internal/node/archiving"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
)

func configCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "config",
		Short: "Show, change, check and describe the settings",
		Example: `  kingbus config show
  kingbus config set retain-age=14d
  kingbus config check
  kingbus config docs`,
	}, configShowCommand(p), configSetCommand(p), configResetCommand(p), configCheckCommand(p), configDocsCommand(p))
}

// CheckedConfig is what `kingbus config check --json` prints.
type CheckedConfig struct {
	File     string   `json:"file"`
	Warnings []string `json:"warnings"`
}

func configCheckCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check the settings in a file, without starting a node",
		Args:  cobra.MaximumNArgs(1),
		Long: `Check the settings as kingbus serve --config FILE would, with the present environment,
but start nothing. This also reads the files with passwords and certificates. It tries the
data key, and runs data-key-command for that.

Without FILE, the command checks the file of --config, --instance or KINGBUS_CONFIG, or else
` + cli.Packaged + `.`,
		Example: "  kingbus config check\n  kingbus config check new.yaml",
	}
	cmd.Flags().String("config", "", "the same as `FILE`")
	out := cli.JSONFlag(cmd, p)
	cli.StrictFlag(cmd, cli.HasWarnings)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, err := fileToCheck(cmd, p, args)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		warnings, err := checkConfig(cmd.Context(), p, file)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		text := file + " is fine"
		if len(warnings) > 0 {
			text += ", apart from " + cli.Count(len(warnings), "warning")
		}
		for _, w := range warnings {
			fmt.Fprintln(p.Warnings(), "warning:", w)
		}
		return cli.WithCode(cli.ExitFailed, out.Result(CheckedConfig{file, append([]string{}, warnings...)}, text))
	}
	return cmd
}

// fileToCheck returns the file that the command line of `kingbus config check` selects.
func fileToCheck(cmd *cobra.Command, p cli.Process, files []string) (string, error) {
	if f := cmd.Flags().Lookup("config"); f.Changed {
		files = append(files, f.Value.String())
	}
	if name := cli.InstanceOf(cmd); name != "" {
		file, err := cli.InstanceFile(p, name)
		if err != nil {
			return "", err
		}
		files = append(files, file)
	}
	if len(files) > 1 {
		return "", errors.New("give only one of FILE, --config and --instance")
	}
	for _, kv := range p.Environ {
		if file, ok := strings.CutPrefix(kv, "KINGBUS_CONFIG="); ok && file != "" {
			files = append(files, file)
		}
	}
	return append(files, p.Settings)[0], nil
}

func configDocsCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "docs", Short: "Print all settings with their defaults, as in docs/configuration.md", Args: cobra.NoArgs,
		Example: "  kingbus config docs | less\n  kingbus config docs --json",
	}
	asJSON := cmd.Flags().Bool("json", false, "print them as JSON")
	cmd.RunE = func(*cobra.Command, []string) error {
		if *asJSON {
			return cli.WithCode(cli.ExitFailed, cli.WriteJSON(p.Stdout, settingDocs()))
		}
		return cli.WithCode(cli.ExitFailed, writeConfigDocs(p.Stdout))
	}
	return cmd
}

// SettingDoc is a setting as `kingbus config docs --json` prints it.
type SettingDoc struct {
	Key      string `json:"key"` // the key in the file; the flag is the same with two dashes
	Variable string `json:"variable"`
	Value    string `json:"value,omitempty"` // type of the value
	Default  string `json:"default"`
	Help     string `json:"help"`
	// VariableOnly means that there is no flag and no key in the file, because the setting is a
	// password.
	VariableOnly bool `json:"variable_only"`
	// OfCommands means that only commands use the setting, not the node.
	OfCommands bool `json:"of_commands"`
}

func settingDocs() []SettingDoc {
	var out []SettingDoc
	for _, s := range config.Settings() {
		out = append(out, SettingDoc{s.Key, s.Env(), s.Value, s.Default, s.Help, s.Secret, s.Command})
	}
	return out
}

// checkConfig makes the checks that a start makes before it changes anything.
func checkConfig(ctx context.Context, p cli.Process, file string) (warnings []string, err error) {
	cfg, err := config.Load(config.Input{Environ: p.Environ, File: file})
	if err != nil {
		return nil, err
	}
	if warnings, err = cfg.CheckServe(); err != nil {
		return nil, err
	}
	if _, err := node.New(cfg, slog.New(slog.DiscardHandler), nil, p.Version); err != nil {
		return nil, err
	}
	for _, key := range config.URLKeys() {
		if _, err := cfg.ReadURL(key); err != nil { // a node would start, and have a finding
			return nil, err
		}
	}
	_, warning, err := archiving.FromSettings(ctx, cfg.Archive, nil)
	if err != nil { // a node would start, and show this in its status
		return nil, err
	}
	if warning != "" {
		warnings = append(warnings, warning)
	}
	if warning, err = tryDataKey(ctx, cfg); err != nil {
		return nil, err
	}
	if warning != "" {
		warnings = append(warnings, warning)
	}
	if cfg.Peers.Exposed() && !cfg.Peers.Join {
		err = cluster.CheckNew(vfs.OS{}, cfg.DataDir)
	}
	return warnings, err
}

// writeConfigDocs writes docs/configuration.md.
func writeConfigDocs(out io.Writer) error {
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(`# Settings

Generated by 'kingbus config docs'.

Each setting is a flag of 'kingbus serve', an environment variable, and a key of the YAML file that
'--config' or 'KINGBUS_CONFIG' names. A flag overrides the environment, and the environment overrides the
file. An unknown key is an error. 'kingbus config check' checks a file. 'kingbus config show' shows the
settings of a running node, and where each comes from. An unknown 'KINGBUS_*' variable is an error too, but
'KINGBUS_USER_*' is reserved for your own variables.

Durations have units from ms to y, like 90s, 1h30m or 7d; a year has 365 days. Sizes have units of 1000 (10GB)
or of 1024 (64MiB, 64Mi, 64M). Values with several parts have commas between them, or are lists in the file.
kingbus expands neither '~' nor variables in paths. 'false' means 'off', a number can have the form '1e+06',
and a key with 'null' is not set.

'kingbus config set NAME=VALUE' overrides some settings on all nodes, without a restart, and
'kingbus config reset NAME' returns to the settings of the nodes. For these settings, the table has the name
for 'SET PERSIST' and 'RESET PERSIST'.

| setting | variable | default | what |
| --- | --- | --- | --- |
`, "'", "`"))
	cell := strings.NewReplacer("|", `\|`, "\n", " ", "<", "&lt;")
	for _, s := range config.Settings() {
		name := "`--" + s.Key + "`"
		if s.Value != "" {
			name = "`--" + s.Key + " " + s.Value + "`"
		}
		if s.Command {
			name += ", for commands only"
		}
		if s.Secret {
			name = s.Key + ", only as a variable"
		}
		def := s.Default
		if def != "" {
			def = "`" + def + "`"
		}
		help := s.Help
		for _, d := range variable.Definitions() {
			if d.Setting.Key == s.Key {
				names := append([]string{d.Name}, d.Aliases...)
				help += ". `config set` can change it; in SQL: `" + strings.Join(names, "`, `") + "`"
				if d.Unit != "" {
					help += ", in " + d.Unit
				}
			}
		}
		fmt.Fprintf(&b, "| %s | `%s` | %s | %s |\n", cell.Replace(name), s.Env(), cell.Replace(def), cell.Replace(help))
	}
	_, err := io.WriteString(out, b.String())
	return err
}
