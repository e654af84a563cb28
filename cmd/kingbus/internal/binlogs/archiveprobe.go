package binlogs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/store"
)

// markPrefix begins the names of the objects that `kingbus archive probe` writes.
const markPrefix = "probe-"

// maxMarks bounds the listing of a probe.
const maxMarks = 1000

// archiveProbe is one run of `kingbus archive probe`.
type archiveProbe struct {
	mark   string
	expect []string
	clear  bool
}

func archiveProbeCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "probe URL",
		Short: "Check that several machines see the same empty archive, before init",
		Long: `Check that an archive is empty, and that several machines share it. Run the command as the user
of the service. Each machine leaves a mark, and then expects the marks of the others. That
finds a directory that is not mounted. At the end, one machine clears all marks.

If the archive has anything but marks, the command changes nothing, and its exit code is 1.`,
		Example: `  kingbus archive probe file:///srv/archive --mark db1
  kingbus archive probe file:///srv/archive --expect db1,r1,k3
  kingbus archive probe file:///srv/archive --clear`,
		Args: cobra.ExactArgs(1),
	}
	var probe archiveProbe
	cmd.Flags().StringVar(&probe.mark, "mark", "", "leave a mark with this `NAME`")
	cmd.Flags().StringSliceVar(&probe.expect, "expect", nil, "fail unless the archive has the marks with these `NAMES`")
	cmd.Flags().BoolVar(&probe.clear, "clear", false, "remove all marks")
	cmd.MarkFlagsMutuallyExclusive("mark", "clear")
	out := cli.JSONFlag(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("mark") && !cli.InstanceRE().MatchString(probe.mark) {
			return cli.UsageError("--mark: a name has 1 to 64 letters, digits, dots, underscores and dashes")
		}
		if args[0] == "" {
			return cli.UsageError("the URL is empty: give s3://BUCKET/PREFIX?region=NAME or file:///DIR")
		}
		if err := cli.CheckArchiveAddress(cmd.Context(), args[0]); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		a, _, err := p.OpenArchive(cmd.Context(), config.Archive{URL: args[0]}, nil)
		if err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		marks, err := probe.run(cmd.Context(), a.Store)
		if err == nil {
			err = out.Result(Probed{marks},
				"the archive is empty; marks: "+cli.OrNone(cli.Printable(strings.Join(marks, ", "))))
		}
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}

// run returns the marks that the store has afterwards.
func (p archiveProbe) run(ctx context.Context, s store.Store) ([]string, error) {
	marks, err := listMarks(ctx, s)
	if err != nil {
		return nil, err
	}
	if p.mark != "" && !slices.Contains(marks, p.mark) {
		if err := s.Put(ctx, markPrefix+p.mark, strings.NewReader(p.mark+"\n")); err != nil {
			return nil, fmt.Errorf("this user cannot write to %s: %w; see docs/archive.md", s, err)
		}
		marks = append(marks, p.mark)
	}
	for _, name := range p.expect {
		if !slices.Contains(marks, name) {
			return nil, fmt.Errorf("%s lacks the mark %.64q, so the machines do not share it: "+
				"mount the same directory, or name the same bucket, on all of them", s, name)
		}
	}
	if !p.clear {
		return marks, nil
	}
	for _, name := range marks {
		err = errors.Join(err, s.Delete(ctx, markPrefix+name))
	}
	return []string{}, err
}

// listMarks returns an error if the store has another object.
func listMarks(ctx context.Context, s store.Store) ([]string, error) {
	marks := []string{}
	for o, err := range s.List(ctx, "", "") {
		if err != nil {
			return nil, err
		}
		name, is := strings.CutPrefix(o.Name, markPrefix)
		if !is || !cli.InstanceRE().MatchString(name) || o.Size != int64(len(name)+1) || len(marks) == maxMarks {
			return nil, fmt.Errorf("%s is not empty: it contains %q. A new cluster needs an empty directory or "+
				"prefix. If all nodes of this archive are lost, see docs/disaster-recovery.md", s, o.Name)
		}
		marks = append(marks, name)
	}
	return marks, nil
}

// Probed is the JSON of `kingbus archive probe`.
type Probed struct {
	Marks []string `json:"marks"`
}
