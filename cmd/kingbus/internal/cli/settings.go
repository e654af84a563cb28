package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/internal/settings/config"
	"kingbus/internal/settings/program"
)

// SettingFlags adds flags for settings, and --config. Without keys, it adds all settings of a node.
// The returned function loads the settings after the command line has been parsed.
func SettingFlags(cmd *cobra.Command, p Process, keys ...string) func() (*config.Config, error) {
	return SettingFlagsOr(cmd, p, "", keys...)
}

// SettingFlagsOr is SettingFlags with a file that is used if no settings are given: see
// config.Input's Fallback.
func SettingFlagsOr(cmd *cobra.Command, p Process, fallback string, keys ...string) func() (*config.Config, error) {
	flags := cmd.Flags()
	flags.SortFlags = false
	file := flags.String("config", "",
		"YAML `FILE` with settings, each under the name of its flag (or set KINGBUS_CONFIG)")
	values := map[string]*flagValue{}
	for _, s := range config.Settings() {
		if s.Secret || len(keys) > 0 && !slices.Contains(keys, s.Key) || len(keys) == 0 && s.Command {
			continue
		}
		v := &flagValue{text: s.Default, kind: s.Value}
		values[s.Key] = v
		help := strings.ReplaceAll(s.Help, "`", "'") // pflag takes words in backquotes for the name of the value
		f := flags.VarPF(v, s.Key, "", fmt.Sprintf("%s [$%s]", help, s.Env()))
		if s.Switch {
			f.NoOptDefVal = "true"
		}
	}
	return func() (*config.Config, error) {
		in := config.Input{Flags: map[string]string{}, Environ: p.Environ, File: *file, Fallback: fallback}
		for key, v := range values {
			if v.given {
				in.Flags[key] = v.text
			}
		}
		return LoadSettings(cmd, p, in, len(keys) > 0)
	}
}

// LoadSettings loads the settings, from the file of --instance if that was given.
func LoadSettings(cmd *cobra.Command, p Process, in config.Input, forCommand bool) (*config.Config, error) {
	if name := InstanceOf(cmd); name != "" {
		if in.File != "" {
			return nil, UsageError("--%s and --config cannot be used together: both name settings", InstanceFlag)
		}
		var err error
		if in.File, err = InstanceFile(p, name); err != nil {
			return nil, WithCode(ExitUsage, err)
		}
		if forCommand { // the environment may have the settings of another node
			in.Environ = nil
		}
	}
	if forCommand {
		in.Environ = slices.DeleteFunc(slices.Clone(in.Environ), program.IsHookVariable)
		in = withNode(in)
	}
	c, err := config.Load(in)
	if err == nil && forCommand {
		err = adoptBucketLogin(in.NamedFile(), c.Archive.URL)
	}
	return c, WithCode(ExitUsage, err)
}

// flagValue is a flag that keeps its text. Package config parses it.
type flagValue struct {
	text, kind string
	given      bool
}

func (v *flagValue) String() string { return v.text }
func (v *flagValue) Type() string   { return v.kind }
func (v *flagValue) Set(s string) error {
	v.text, v.given = s, true
	return nil
}
