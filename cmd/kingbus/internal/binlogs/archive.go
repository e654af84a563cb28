package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
)

func archiveCommand(p cli.Process) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "archive",
		Short: "List, verify and fetch the binlog files in the archive, and create a key for it",
		Long: `List, verify and fetch the binlog files in the archive, which the setting --archive of the
nodes names. 'kingbus status' shows the range that can be restored, and how far the archive
is behind.

The commands ask a node. If there is none any more, they read the archive themselves: give
its address with --archive, and the file with its private key with --archive-identity-file.`,
		Example: `  kingbus archive list
  kingbus archive verify
  kingbus archive get binlog.000042
  kingbus archive list --archive 's3://backups/kingbus?region=eu-central-1' --archive-identity-file key.txt`,
	}, archiveListCommand(p), archiveVerifyCommand(p), archiveGetCommand(p), archiveKeyCommand(p),
		archiveProbeCommand(p))
}

func archiveKeyCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Create a key to encrypt the archive",
		Long: `Create a private key for --archive-identity-file, and print it. The comment above it has the
public key, for --archive-recipient. It is a post-quantum key of age, as 'age-keygen -pq' creates.
Such a key also serves as --data-key-file.

Keep a copy outside of the nodes. Without the key, nobody can read the archive.`,
		Example: "  (umask 077; kingbus archive key > archive.key)",
		Args:    cobra.NoArgs,
	}
	out := cli.JSONFlag(cmd, p)
	cmd.RunE = func(*cobra.Command, []string) error {
		key, err := age.GenerateHybridIdentity()
		if err == nil {
			err = out.Result(map[string]string{"public_key": key.Recipient().String(), "private_key": key.String()},
				fmt.Sprintf("# public key: %s\n%s", key.Recipient(), key))
		}
		return cli.WithCode(cli.ExitFailed, err)
	}
	return cmd
}

// archiveReader reads an archive for a command, through a node or directly.
type archiveReader struct {
	node   *cli.Client // nil: directly
	direct *archive.Archive
}

// archiving returns a command that reads the archive.
func archiving(p cli.Process, cmd *cobra.Command, run func(ctx context.Context, a archiveReader, args []string) error,
) *cobra.Command {
	var own config.Archive
	cmd.Flags().StringVar(&own.URL, "archive", "",
		"read this archive directly, without a node: s3://BUCKET/PREFIX?region=NAME or file:///DIR")
	cmd.Flags().StringVar(&own.IdentityFile, "archive-identity-file", "",
		"with --archive: file with the private key for an encrypted archive")
	ask := cli.AskFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var a archiveReader
		var err error
		if own == (config.Archive{}) {
			if a.node, err = ask(); err != nil {
				return err
			}
			return cli.WithCode(cli.ExitFailed, run(cmd.Context(), a, args))
		}
		if own.URL == "" {
			return cli.UsageError("--archive-identity-file needs --archive URL; nodes have their own key")
		}
		if a.direct, _, err = p.OpenArchive(cmd.Context(), withIdentity(p, own), nil); err != nil {
			return cli.WithCode(cli.ExitUsage, err)
		}
		if err := CheckArchive(cmd.Context(), a.direct); err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		return cli.WithCode(cli.ExitFailed, run(cmd.Context(), a, args))
	}
	return cmd
}

// withIdentity adds the key file that the environment names, unless a flag has named one.
func withIdentity(p cli.Process, a config.Archive) config.Archive {
	for _, kv := range slices.Backward(p.Environ) {
		if file, found := strings.CutPrefix(kv, "KINGBUS_ARCHIVE_IDENTITY_FILE="); found {
			a.IdentityFile = cmp.Or(a.IdentityFile, file)
		}
	}
	return a
}

// CheckArchive returns an error if the address of an archive has objects, but no cluster has
// written there.
func CheckArchive(ctx context.Context, a *archive.Archive) error {
	if _, err := a.Owner(ctx); !errors.Is(err, archive.ErrNoOwner) {
		return nil // the command reports other errors
	}
	for o, err := range a.Store.List(ctx, "", "") {
		if err == nil {
			err = fmt.Errorf("%s is no archive of kingbus: it contains %q, but no directory cluster/. Give the "+
				"whole address, with its prefix", a.Store, o.Name)
		}
		return err
	}
	return nil
}

func (a archiveReader) list(ctx context.Context) (inspect.Listing, error) {
	if a.direct != nil {
		return inspect.List(ctx, a.direct, nil)
	}
	return api.OpListArchive.Call(ctx, a.node.Client)
}

func archiveListCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the binlog files in the archive, with their sizes and times", Args: cobra.NoArgs,
		Long: `List the binlog files in the archive, with their sizes and times.

The exit code is 1 if the manifest of a file is corrupted. The list then has all other files.`,
		Example: "  kingbus archive list\n  kingbus archive list --json",
	}
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	return archiving(p, cmd, func(ctx context.Context, a archiveReader, _ []string) error {
		l, err := a.list(ctx)
		if err != nil {
			return err
		}
		if *asJSON {
			err = cli.WriteJSON(p.Stdout, l)
		} else {
			err = printArchive(p.Stdout, l)
		}
		if err == nil && len(l.Damaged) > 0 {
			err = fmt.Errorf("the list is not complete. Corrupted manifests: %d. Copy them back from a backup of "+
				"the store, or remove them", len(l.Damaged))
		}
		return err
	})
}

func printArchive(out io.Writer, l inspect.Listing) error {
	if len(l.Files)+len(l.Damaged) == 0 {
		_, err := fmt.Fprintf(out, "%s has no binlog files yet\n", cli.Printable(l.URL))
		return err
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "FILE\tSIZE\tSTORED\tFIRST EVENT\tLAST EVENT\tSTATE")
	gaps, size, stored := l.Missing, uint64(0), uint64(0)
	for _, f := range l.Files {
		if len(gaps) > 0 && gaps[0].Before == f.Name {
			fmt.Fprintf(w, "MISSING: %d\t\t\t%s\t%s\t\n", gaps[0].Files, cli.TimeText(gaps[0].From),
				cli.TimeText(gaps[0].To))
			gaps = gaps[1:]
		}
		state, storedText := "whole", config.FormatSize(f.Stored)
		if !f.Whole {
			state, storedText = "in parts", "-"
		}
		if f.History > 0 {
			state += fmt.Sprint(", history ", f.History)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", cli.Printable(f.Name), config.FormatSize(f.Size), storedText,
			cli.TimeText(f.FirstEvent), cli.TimeText(f.LastEvent), state)
		size, stored = size+f.Size, stored+f.Stored
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d files, %s, stored as %s in %s\n", len(l.Files), config.FormatSize(size),
		config.FormatSize(stored), cli.Printable(l.URL))
	if l.BackupsError != "" {
		fmt.Fprintf(out, "WARNING: the backups are not counted: %s\n", cli.Printable(l.BackupsError))
	}
	if l.Backups > 0 {
		fmt.Fprintf(out, "%s, stored as %s: see `kingbus backup list`\n", cli.Count(l.Backups, "backup"),
			config.FormatSize(l.BackupBytes))
	}
	for _, d := range l.Damaged {
		fmt.Fprintf(out, "DAMAGED: %s: %s\n", cli.Printable(d.File), cli.Printable(d.Error))
	}
	printGaps(out, l.Missing)
	if !l.Readable {
		fmt.Fprintln(out, "the files are encrypted, and cannot be read here: give the private key with "+
			"--archive-identity-file")
	}
	return nil
}

func printGaps(out io.Writer, gaps []inspect.Gap) {
	for _, g := range gaps {
		fmt.Fprintf(out, "MISSING: %s between %s and %s. No moment from %s to %s can be restored. Later ones need a "+
			"backup from after that. For earlier ones, give the restore `--archive URL --archive-end %[2]s`\n",
			cli.Count(g.Files, "file"), cli.Printable(g.After), cli.Printable(g.Before), cli.TimeText(g.From),
			cli.TimeText(g.To))
	}
}

func archiveGetCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get FILE",
		Short: "Write a binlog file from the archive as MySQL would have it on disk",
		Long: `Write a binlog file from the archive as MySQL would have it on disk: decrypted and
decompressed. mysqlbinlog reads it.`,
		Example: `  kingbus archive get binlog.000042
  kingbus archive get binlog.000042 --out - | mysqlbinlog -`,
		Args: cobra.ExactArgs(1),
	}
	file := cmd.Flags().String("out", "",
		"file to write, which must not exist; \"-\" is the standard output (default: FILE in the current directory)")
	out := cli.JSONFlag(cmd, p)
	return archiving(p, cmd, func(ctx context.Context, a archiveReader, args []string) error {
		name := input.FileName(args[0])
		return out.Save(cmp.Or(*file, name), func(w io.Writer) error {
			if a.direct != nil {
				return inspect.Export(ctx, a.direct, name, w)
			}
			return api.OpDownloadArchivedBinlog.Call(ctx, a.node.Client, w, name)
		})
	})
}

func archiveVerifyCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Read everything in the archive back, and compare it with the binlog of all nodes",
		Long: `Read everything in the archive back, check every checksum, and compare the files that the
nodes still have with those of the nodes. This takes as long as reading it does, and the
store may charge for it. A node checks only the manifests and sizes of backups. With
--archive, the command also reads each backup.

The exit code is 4 if something is corrupted, differs or is missing. Otherwise, it is 8 if
something stays unchecked, because a node is down, or the store has failed to send an object.`,
		Example: "  kingbus archive verify\n  kingbus archive verify --json",
		Args:    cobra.NoArgs,
	}
	asJSON := cmd.Flags().Bool("json", false, "print the outcome as JSON")
	cli.StrictFlag(cmd, "")
	cmd.Flags().Lookup("strict").Usage = "no effect: whatever stays unchecked gives the exit code 8"
	return archiving(p, cmd, func(ctx context.Context, a archiveReader, _ []string) error {
		shown := cli.NewProgress(p.Stderr, "")
		defer shown.End()
		progress := func(done, total uint64) { shown.Show("verifying", done, total) }
		var v inspect.Verified
		var err error
		if a.direct != nil {
			v, err = inspect.Verify(ctx, a.direct, nil, progress)
		} else {
			v, err = verifyArchive(ctx, a.node, progress)
		}
		shown.End()
		if err != nil {
			return err
		}
		if *asJSON {
			if err := cli.WriteJSON(p.Stdout, v); err != nil {
				return err
			}
		} else if err := printVerifiedArchive(p.Stdout, v, a.direct != nil); err != nil {
			return err
		}
		return archiveVerdict(v)
	})
}

func printVerifiedArchive(out io.Writer, v inspect.Verified, direct bool) error {
	against := "compared " + cli.Count(v.Compared, "file") + " with the node"
	if direct {
		against = "no node was asked"
	}
	fmt.Fprintf(out, "read %s, %s, from %s; %s\n", cli.Count(v.Files, "file"), config.FormatSize(v.Bytes),
		cli.Printable(v.URL), against)
	if v.Backups > 0 && direct {
		fmt.Fprintf(out, "read %d of %s\n", v.BackupsRead, cli.Count(v.Backups, "backup"))
	} else if v.Backups > 0 {
		fmt.Fprintf(out, "checked the manifests and sizes of %s; with --archive, the command also reads them\n",
			cli.Count(v.Backups, "backup"))
	}
	for _, d := range v.Damaged {
		fmt.Fprintf(out, "DAMAGED: %s: %s\n", cli.Printable(d.File), cli.Printable(d.Error))
	}
	for _, d := range v.Unread {
		fmt.Fprintf(out, "NOT READ: %s: %s\n", cli.Printable(d.File), cli.Printable(d.Error))
	}
	printGaps(out, v.Missing)
	if v.Warning != "" {
		fmt.Fprintf(out, "WARNING: %s\n", cli.Printable(v.Warning))
	}
	if v.Nodes != nil && len(v.Nodes.Nodes)+len(v.Nodes.Differences) > 0 {
		return cli.PrintVerified(out, *v.Nodes)
	}
	return nil
}

// archiveVerdict returns the error with which `kingbus archive verify` ends, or nil.
func archiveVerdict(v inspect.Verified) error {
	switch {
	case len(v.Damaged) > 0:
		return cli.WithCode(cli.ExitDamage, fmt.Errorf("corrupted files in the archive: %d. If this is a copy, "+
			"copy the archive again. Otherwise, get them from a node that still has them (kingbus export), and make "+
			"a new backup", len(v.Damaged)))
	case len(v.Missing) > 0:
		return cli.WithCode(cli.ExitDamage, errors.New("the archive has gaps: make a new backup, if there is none "+
			"from after the last gap"))
	case v.Nodes != nil && slices.ContainsFunc(v.Nodes.Differences, cli.Compared):
		return cli.VerifyError(*v.Nodes)
	case len(v.Unread) > 0:
		return cli.WithCode(cli.ExitUnknown, errors.New("the store has not sent everything, so the archive is not "+
			"verified. What it has sent is intact. Check the store and the network to it, and run the command again"))
	case v.Nodes != nil && len(v.Nodes.Differences) > 0:
		return cli.WithCode(cli.ExitUnknown, errors.New("the archive is intact, but not all nodes were compared: "+
			"start them, and run the command again"))
	case v.Warning != "":
		return cli.WithCode(cli.ExitUnknown, errors.New("what the archive has is intact, but it is unknown whether "+
			"it has its end: see the warning"))
	}
	return nil
}

// verifyArchive lets the node verify the archive.
func verifyArchive(ctx context.Context, c *cli.Client, progress func(done, total uint64)) (inspect.Verified, error) {
	last, err := api.OpVerifyArchive.Call(ctx, c.Client, api.None{}, func(l api.ArchiveLine) error {
		progress(l.Done, l.Total)
		return nil
	})
	if err != nil {
		return inspect.Verified{}, cli.WorkError("verification", err)
	}
	return *last.Result, nil
}
