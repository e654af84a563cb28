package repair

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

// recoverFlag is the flag that confirms without a terminal.
const recoverFlag = "yes-i-know-that-data-can-be-lost"

// recoverWord is the word that confirms on a terminal.
const recoverWord = "recover"

const recoverHelp = `Make a new kingbus cluster of one node from the data directory of a stopped node. Use this only
if the majority of the nodes is lost for good, so that the rest cannot elect a leader. If you
can start the lost nodes again, do that instead, because it loses nothing.
docs/outage/majority-lost.md has all steps.

Data can be lost, because the lost nodes may have acknowledged transactions that this node never
got. So use the node that has the most. Stop all remaining nodes, and run ` + "`kingbus inspect DIR`" + `
on each, which prints the number and the term (election period) of its last log entry. Choose
the highest term, and among equal terms the highest number. This command changes nothing until
you confirm.

Afterwards, everything in this node's log counts as committed. The cluster gets a new id, so
that no node of the old one can join by accident. To use the other remaining nodes, add them
again with empty data directories.

The archive, the long-term copy of the binlog, may reach further than this node. The new cluster
would overwrite that part. So the command compares both, and refuses if the archive has
anything that this node lacks, or cannot be read. To keep what the archive has, use --from-archive
instead. The command also refuses a corrupt log, and an incomplete archive. It then prints the
command with --despite that accepts the loss.

If all nodes are lost, give --from-archive and an empty data directory. The new cluster then
begins with the binlog and the settings in the archive, and replicas can continue from it. This
locks the former cluster out of the archive for good. So the command first watches the archive
for up to 75 seconds, and refuses if that cluster still writes. Do not use it for a rehearsal:
` + "`kingbus restore into DIR --archive URL`" + ` is safe for that.

On a new machine, run it as root, and add --init. You then need only the archive and its key.
The command creates the settings, the certificates and the systemd drop-in, and starts the node.
It never overwrites settings, and you can repeat it after a failure. At the end, it says which
secrets have changed, and prints the remaining commands.

If the MySQL servers are lost too, name the new primary with --new-source. The new cluster then
forgets the servers that the old one managed, and does not replicate until you run
` + "`kingbus source start`" + `.`

func recoverCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Make a new cluster, after the majority of the nodes is lost for good",
		Long:  recoverHelp,
		Example: `  kingbus recover --data-dir /var/lib/kingbus
  kingbus recover --data-dir /var/lib/kingbus --dry-run
  kingbus recover --data-dir /var/lib/kingbus --from-archive s3://backups/kingbus --archive-identity-file key.txt
  kingbus recover --init --from-archive file:///srv/archive --archive-identity-file archive.key`,
		Args: cobra.NoArgs,
	}
	load := cli.SettingFlags(cmd, p, "data-dir", "node-name", "peer-listen", "peer-advertise", "archive-identity-file")
	cmd.Flags().Lookup("data-dir").Usage = "data directory of the stopped node, or an empty one for --from-archive"
	cli.DataKeyFlags(cmd)
	yes := cmd.Flags().Bool(recoverFlag, false, "do not ask for confirmation; for scripts")
	cmd.Flags().BoolVar(yes, "yes", false, "the same as --"+recoverFlag)
	dry := cli.DryRunFlag(cmd)
	despite := cli.DespiteFlag(cmd, p, newerCode, corruptCode, incompleteCode)
	cli.StrictFlag(cmd, "settings of the lost cluster are missing")
	asJSON := cmd.Flags().Bool("json", false, "print the plan, and whether it was done, as JSON, "+
		"and the next steps on standard error; changes nothing without --yes")
	url := cmd.Flags().String("from-archive", "", "all nodes are lost: begin with what this archive has, like "+
		"s3://BUCKET/PREFIX or file:///DIR")
	discard := cmd.Flags().Bool(discardFlag, false, "the same as --despite "+newerCode)
	lost := archiveFlags(cmd)
	machine := initFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		r := recoverer{p: p, confirmed: *yes, dry: *dry, asJSON: *asJSON, despite: despite}
		if *discard {
			despite.Accept(newerCode)
		}
		if r.lost, err = lost(*url != ""); err != nil {
			return err
		}
		if err := machine.checkFlags(*url != ""); err != nil {
			return err
		}
		if machine.wanted {
			return machine.Explain(r.withInit(cmd.Context(), machine, *url))
		}
		cfg, err := load()
		if err != nil {
			return err
		}
		if cfg.DataDir == "" {
			return cli.UsageError("no data directory: give --data-dir DIR. On a new machine, add --init to " +
				"--from-archive instead")
		}
		r.dir = cfg.DataDir
		if *url != "" {
			if err := checkOwner(cfg.DataDir); err != nil {
				return cli.WithCode(cli.ExitFailed, err)
			}
			if r.key, err = cli.KeyToCreate(cmd, p, cfg.DataDir); err != nil {
				return err
			}
			cfg.Archive.URL = *url
			return cli.WithCode(cli.ExitFailed, r.fromArchive(cmd.Context(), cfg.Archive))
		}
		if r.key, err = cli.KeyToOpen(cmd, p, cfg.DataDir); err != nil {
			return err
		}
		return cli.FolderFailure(r.fromFolder(cmd.Context(), cfg))
	}
	return cmd
}

// fromFolder makes a new cluster of the data folder of a stopped node.
func (r *recoverer) fromFolder(ctx context.Context, cfg *config.Config) error {
	// Do not even create a lock in a folder that is not a data folder.
	if _, err := os.Stat(filepath.Join(cfg.DataDir, "node")); err != nil {
		return fmt.Errorf("%s is not a data directory of kingbus", cfg.DataDir)
	}
	if err := checkOwner(filepath.Join(cfg.DataDir, "node")); err != nil { // the folder may have another owner
		return err
	}
	var peering cluster.Peering // if empty, the name and the address stay the same
	address := cmp.Or(cfg.Peers.Advertise, cfg.Peers.Listen)
	if cfg.Peers.Name != "" && config.CheckPeerAddress(address) == nil {
		peering = cluster.Peering{Name: cfg.Peers.Name, Address: address}
	}
	// The plan says everything that would be logged.
	fmt.Fprintln(r.p.Stderr, "Reading the whole log. This can take some minutes.")
	done, err := stream.Recover(stream.Config{
		Dir: cfg.DataDir, Cluster: cluster.Config{Peering: peering, DataKey: r.key},
	}, func(plan stream.RecoverPlan) bool {
		r.archive = disaster.Compare(ctx, cfg.Archive.URL, plan)
		return r.confirm(plan)
	})
	switch {
	case errors.Is(err, vfs.ErrLocked):
		err = fmt.Errorf("a running node uses the data directory %s: stop it first", cfg.DataDir)
	case err == nil && r.asJSON:
		if err = errors.Join(cli.WriteJSON(r.p.Stdout, r.report(done)), r.refusal); err == nil && done {
			err = r.next(r.p.Stderr)
		}
	case err == nil && !done:
		err = r.refusal
	case err == nil:
		err = r.next(r.p.Stdout)
	}
	return err
}

// checkOwner returns an error if root runs the command on the data folder of another user. The node
// runs as that user, and could not read files that root creates.
func checkOwner(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the caller creates it, or returns a better error
	}
	if err != nil {
		return err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || int(owner.Uid) == os.Geteuid() || os.Geteuid() != 0 {
		return nil
	}
	name := fmt.Sprintf("#%d", owner.Uid)
	if u, err := user.LookupId(fmt.Sprint(owner.Uid)); err == nil {
		name = u.Username
	}
	return fmt.Errorf("%s belongs to the user %s, who could not read files that root creates: run this as %[2]s, "+
		"for example with runuser -u %[2]s -- kingbus recover …", path, name)
}

// recoverer shows the plan and asks for confirmation.
type recoverer struct {
	p         cli.Process
	dir       string
	key       datakey.Identities
	confirmed bool // confirmed by the flag
	dry       bool // outranks confirmed
	asJSON    bool // standard output is only for the report
	despite   *cli.Despite
	reasons   []cli.Reason // why data may be lost, apart from what no node can know
	lost      archiveOptions
	machine   *newMachine // nil without --init
	plan      stream.RecoverPlan
	archive   disaster.Comparison
	refusal   error // the reason why the plan was not confirmed
}

func (r *recoverer) confirm(plan stream.RecoverPlan) bool {
	r.plan = plan
	r.reasons = staleReasons(r.archive)
	if plan.LostTo > plan.Last || len(plan.Damaged)+len(plan.Unreadable) > 0 {
		r.reasons = append(r.reasons, cli.Reason{Code: corruptCode, Text: "a part of this node's log is corrupt. " +
			"The plan says what is lost, which another node or the archive may still have"})
	}
	if !r.asJSON {
		if _, err := io.WriteString(r.p.Stdout, planText(r.dir, plan)+comparisonText(r.archive)); err != nil {
			r.refusal = fmt.Errorf("nothing was changed, because the plan could not be shown: %w", err)
			return false
		}
	} else if r.archive.Ahead || r.archive.Error != "" {
		fmt.Fprint(r.p.Stderr, comparisonText(r.archive))
	}
	return r.agreed()
}

// agreed reports whether the user confirms the plan. Otherwise, refusal says why not, except in a dry run.
func (r *recoverer) agreed() bool {
	switch r.refusal = r.despite.Refuse(r.reasons...); {
	case r.refusal != nil:
		return false
	case r.dry:
		fmt.Fprintln(r.p.Stderr, "nothing was changed")
		return false
	case r.confirmed:
		return true
	case r.asJSON:
		r.refusal = fmt.Errorf("nothing was changed; give --%s if you are sure", recoverFlag)
		return false
	case !cli.IsTerminal(r.p.Stdin):
		r.refusal = fmt.Errorf(
			"nothing was changed: there is no terminal to ask for confirmation; give --%s if you are sure",
			recoverFlag,
		)
		return false
	}
	fmt.Fprintf(r.p.Stderr, "\nType %q to confirm: ", recoverWord)
	answer, _ := bufio.NewReader(r.p.Stdin).ReadString('\n') // after an error, answer is not the word
	if strings.TrimSpace(answer) != recoverWord {
		r.refusal = errors.New("nothing was changed")
		return false
	}
	return true
}

// Recovered is what `kingbus recover --json` prints.
type Recovered struct {
	Dir        string           `json:"dir"`
	Done       bool             `json:"done"` // false means that this is only the plan
	Cluster    uint64           `json:"cluster_id,string"`
	NewCluster uint64           `json:"new_cluster_id,omitzero,string"` // set when the change is made
	RaftID     uint64           `json:"raft_id,string"`                 // Raft id of this node
	Members    []cluster.Member `json:"members"`                        // id of the old cluster
	// LastTerm and LastEntry help to choose the node to recover.
	LastTerm  uint64 `json:"last_term"`
	LastEntry uint64 `json:"last_entry"`
	// Committed is the last entry that this node knew to be committed. After the recovery, its
	// whole log counts.
	Committed uint64 `json:"committed"`
	// LostTo is set if damage on the disk may have destroyed acknowledged entries. It is the last
	// of them.
	LostTo uint64 `json:"lost_to,omitempty"`
	// Damaged lists damaged segments. Each stays in its folder, with ".damaged" after its name.
	Damaged []string `json:"damaged,omitempty"`
	// Lost describes the binlog after End that was lost through damage, as far as it is legible.
	Lost stream.Lost `json:"lost,omitzero"`
	// Gone lists the oldest binlog files, which were purged or lost through damage.
	Gone []string `json:"gone,omitempty"`
	// Unreadable lists damage in old segments that stay.
	Unreadable []stream.Gap    `json:"unreadable,omitempty"`
	End        binlog.Position `json:"end"`
	SourceEnd  binlog.Position `json:"source_end"` // the same position in the source's binlog
	Executed   gtid.Set        `json:"gtid_executed"`
	// Archive is missing if the cluster has none.
	Archive disaster.Comparison `json:"archive,omitzero"`
}

func (r *recoverer) report(done bool) Recovered {
	p := r.plan
	if !done {
		p.NewClusterID = 0
	}
	return Recovered{
		Dir:        r.dir,
		Done:       done,
		Cluster:    p.ClusterID,
		NewCluster: p.NewClusterID,
		RaftID:     p.RaftID,
		Members:    append([]cluster.Member{}, p.Members...),
		LastTerm:   p.LastTerm,
		LastEntry:  p.Last,
		Committed:  p.Committed,
		LostTo:     p.LostTo,
		Damaged:    p.Damaged,
		Lost:       p.Lost,
		Gone:       p.Gone,
		Unreadable: p.Unreadable,
		End:        p.End,
		SourceEnd:  p.Source,
		Executed:   p.Executed,
		Archive:    r.archive,
	}
}

// planText describes the planned change.
func planText(dir string, plan stream.RecoverPlan) string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-15s%s\n", name, fmt.Sprintf(format, args...))
	}
	row("data directory", "%s", dir)
	row("cluster", "%d, which becomes a new one with this node alone", plan.ClusterID)
	for _, m := range plan.Members {
		what := "voter, gone from the new cluster"
		if m.Learner {
			what = "learner, gone from the new cluster"
		}
		if m.ID == plan.RaftID {
			what = "this node, the only voter of the new cluster"
		}
		row("", "%s: %s", memberText(m), what)
	}
	row("last entry", "%d", plan.Last)
	if plan.LostTo > plan.Last {
		row("lost", "up to entry %d: this node's log was corrupted after it may have acknowledged these entries; "+
			"look for another node that has them", plan.LostTo)
	}
	row("committed", "up to entry %d, as far as this node knows; after the recovery, its whole log counts",
		plan.Committed)
	if plan.End.File == "" {
		row("binlog", "empty")
	} else {
		row("binlog", "ends at %s (%s of the source)", plan.End, plan.Source)
	}
	row("gtid executed", "%s", cli.SetText(plan.Executed))
	damageText(row, plan)
	b.WriteString(`
WHAT CAN BE LOST: everything that other nodes acknowledged after this node's last
entry. Replicas that have received it are then ahead of the new cluster, and must be
set up again. So run "kingbus inspect DIR" on all remaining nodes, and recover the one
whose last entry has the highest term, and among equal terms the highest number.
`)
	return b.String()
}

// damageText says in the binlog's terms what damage to the disk has destroyed.
func damageText(row func(name, format string, args ...any), plan stream.RecoverPlan) {
	if n := len(plan.Gone); n > 0 {
		row("files gone", "%s to %s (%d): the log no longer has their beginning, because they were purged or corrupted",
			plan.Gone[0], plan.Gone[n-1], n)
	}
	for _, gap := range plan.Unreadable {
		row("unreadable", "%s to %s (entries %d to %d): replicas that need this part cannot continue",
			gap.From, gap.To, gap.First, gap.Last)
	}
	for i, file := range plan.Damaged {
		name := ""
		if i == 0 {
			name = "corrupted"
		}
		row(name, "%s; it stays there as *.damaged", file)
	}
	if len(plan.Damaged) == 0 {
		return
	}
	from, to := "the beginning", "a place that is not known"
	if plan.End.File != "" {
		from = plan.End.String()
	}
	if plan.Lost.To.File != "" {
		to = "at least " + plan.Lost.To.String()
	}
	row("binlog lost", "from %s to %s; kingbus gets it again if the source still has it", from, to)
	if plan.Lost.Transactions > 0 {
		row("", "transactions that are legible there: %d, with these GTIDs: %s", plan.Lost.Transactions,
			cli.SetText(plan.Lost.GTIDs))
	}
}

// memberText returns "name (address)", or the Raft id if a member has no name.
func memberText(m cluster.Member) string {
	if m.Name == "" {
		return fmt.Sprintf("raft id %d", m.ID)
	}
	return cli.Printable(m.String())
}

// next writes the next steps for the operator.
func (r *recoverer) next(w io.Writer) error {
	var others []string
	for _, m := range r.plan.Members {
		if m.ID != r.plan.RaftID {
			others = append(others, memberText(m))
		}
	}
	steps := []string{"Start this node: `systemctl enable --now kingbus`, or `kingbus serve`."}
	if n := len(r.plan.Unreadable); n > 0 {
		purge := "Purge the unreadable part before you add nodes, because they cannot fetch it: "
		to := r.plan.Unreadable[n-1].Next
		if to == "" {
			purge += "run FLUSH BINARY LOGS on the source, and "
			to = "FILE` with the name of the new file"
		} else {
			to = input.Shell(to) + "`"
		}
		steps = append(steps, purge+"`kingbus binlog purge --to "+to+".")
	}
	if len(others) > 0 {
		steps = append(steps,
			fmt.Sprintf("Remove the data directories of the other nodes: %s.", strings.Join(others, ", ")),
			"Start each of them with --join instead of --initial-cluster, and add it with `kingbus node add NAME "+
				"HOST:PORT`. For new machines, see docs/add-machine.md#replace-only-a-node.")
	}
	text := fmt.Sprintf("\nDone: the directory belongs to cluster %d now.\n\n", r.plan.NewClusterID)
	for i, step := range steps {
		text += fmt.Sprintf("%d. %s\n", i+1, step)
	}
	_, err := io.WriteString(w, text)
	return err
}
