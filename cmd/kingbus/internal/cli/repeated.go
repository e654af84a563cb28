package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/internal/settings/config"
)

// repeatable is the annotation of a flag that may be given with several values.
const repeatable = "repeatable"

// Repeatable lets flags be given several times. Use it for a list that is no pflag.SliceValue. Also use it for a flag
// that one of our units gives before a variable of the operator, so that the variable can override it.
func Repeatable(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		_ = cmd.Flags().SetAnnotation(name, repeatable, nil) // with a wrong name, the flag stays as strict as others
	}
}

// checkRepeated looks at the flags that the command line has several times, because pflag keeps only the last value.
// It adds up the values of a setting that is a list, and refuses different values of other flags.
func checkRepeated(cmd *cobra.Command, args []string) error {
	var given []*pflag.Flag
	values, again := map[*pflag.Flag][]string{}, pflag.NewFlagSet("", pflag.ContinueOnError)
	again.SetNormalizeFunc(cmd.Flags().GetNormalizeFunc())
	again.AddFlagSet(cmd.Flags())
	again.ParseErrorsAllowlist.UnknownFlags = true // cobra has judged them
	err := again.ParseAll(args, func(f *pflag.Flag, value string) error {
		if len(values[f]) == 0 {
			given = append(given, f)
		}
		if !slices.Contains(values[f], value) {
			values[f] = append(values[f], value)
		}
		return nil
	})
	if err != nil {
		return WithCode(ExitUsage, err)
	}
	for _, f := range given {
		_, isSlice := f.Value.(pflag.SliceValue)
		switch _, repeats := f.Annotations[repeatable]; {
		case len(values[f]) == 1 || isSlice || repeats:
		case config.IsList(f.Name):
			parts := slices.DeleteFunc(values[f], func(value string) bool { return value == "" })
			if err := f.Value.Set(strings.Join(parts, ",")); err != nil {
				return UsageError("--%s: %v", f.Name, err)
			}
		default: // a value may have a password
			return UsageError("--%s is given twice with different values, but takes only one: remove the other", f.Name)
		}
	}
	return nil
}
