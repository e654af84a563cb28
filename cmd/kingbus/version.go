package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/formats"
)

// version is the number of this release. The Makefile reads this line for the package, the image and
// the chart. `make build VERSION=…` replaces the value.
var version = "0.11.0"

// buildInfo is what `kingbus version` prints.
type buildInfo struct {
	Version    string `json:"version"`
	Commit     string `json:"commit,omitempty"` // only if the binary was built in a clone
	GoVersion  string `json:"go_version"`
	Platform   string `json:"platform"`
	DataFormat uint32 `json:"data_format"`
}

// commit returns the commit that the binary was built from, such as "71d1340c9a2b (changed)", or "".
func commit() (text string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			text = fmt.Sprintf("%.12s", s.Value) + text
		case s.Key == "vcs.modified" && s.Value == "true":
			text += " (changed)"
		}
	}
	return text
}

func versionCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version of the binary and of the newest data format that it writes",
		Example: "  kingbus version",
		Args:    cobra.NoArgs,
	}
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	cmd.RunE = func(*cobra.Command, []string) error {
		b := buildInfo{version, commit(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH, formats.Newest}
		if *asJSON {
			return cli.WithCode(cli.ExitFailed, cli.WriteJSON(p.Stdout, b))
		}
		text := fmt.Sprintf("kingbus %s\n%s %s\ndata format %d\n", b.Version, b.GoVersion, b.Platform, b.DataFormat)
		if b.Commit != "" {
			text += "commit " + b.Commit + "\n"
		}
		_, err := fmt.Fprint(p.Stdout, text)
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}
