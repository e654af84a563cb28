package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/internal/base/input"
)

// InstanceFlag is the flag of all commands that selects one of several nodes on this machine.
const InstanceFlag = "instance"

// AddInstanceFlag adds --instance to the root command. Commands without settings refuse it. Before each command, the
// root also checks for repeated flags.
func AddInstanceFlag(root *cobra.Command, p Process) {
	root.PersistentFlags().String(InstanceFlag, "",
		"name of the node, if this machine has several: `NAME` has its settings in /etc/kingbus/NAME.yaml")
	p.CompleteFlag(root, InstanceFlag, func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		names, _ := InstanceNames(p) // a shell cannot show the error
		return names, cobra.ShellCompDirectiveNoFileComp
	})
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkRepeated(cmd, p.args); err != nil {
			return err
		}
		if cmd.Flags().Changed(InstanceFlag) && InstanceOf(cmd) == "" { // it must not select another node
			return UsageError("--%s needs a name: `kingbus instances` lists them", InstanceFlag)
		}
		if InstanceOf(cmd) != "" && cmd.Flags().Lookup("config") == nil && !cmd.HasSubCommands() {
			return UsageError("--%s has no meaning for `%s`, which uses no settings", InstanceFlag, cmd.CommandPath())
		}
		return nil
	}
}

// InstanceOf returns the value of --instance, or "".
func InstanceOf(cmd *cobra.Command) string {
	if f := cmd.Flags().Lookup(InstanceFlag); f != nil {
		return f.Value.String()
	}
	return ""
}

// InstanceExt is the extension of the file with the settings of an instance.
const InstanceExt = ".yaml"

// InstanceRE matches names that mean the same in the names of a file and of a unit.
var InstanceRE = input.Pattern(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// InstanceNames returns the names of the nodes whose settings are beside the packaged ones.
func InstanceNames(p Process) ([]string, error) {
	found, err := os.ReadDir(filepath.Dir(p.Settings))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, f := range found {
		if name, ok := strings.CutSuffix(f.Name(), InstanceExt); ok && InstanceRE().MatchString(name) && !f.IsDir() {
			names = append(names, name)
		}
	}
	return names, nil
}

// InstanceFile returns the file with the settings of a node on this machine.
func InstanceFile(p Process, name string) (string, error) {
	if !InstanceRE().MatchString(name) {
		return "", fmt.Errorf("--%s %.64q: a name has 1 to 64 letters, digits, dots, underscores and dashes",
			InstanceFlag, name)
	}
	file := filepath.Join(filepath.Dir(p.Settings), name+InstanceExt)
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		names, _ := InstanceNames(p) // the folder may not exist either
		return "", fmt.Errorf("there is no %s; the instances on this machine are: %s", file,
			OrNone(strings.Join(names, ", ")))
	}
	return file, nil
}
