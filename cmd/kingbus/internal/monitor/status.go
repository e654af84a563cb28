package monitor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health/severity"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/acking"
	"kingbus/internal/settings/config"
)

const statusHelp = `Show the status of a running kingbus node. The first lines are a summary, called the verdict.
They say whether applications can write, whether you would lose commits if the source (your
primary) failed now, and whether kingbus would replace it. They also show the last failover, and
the range of times to which you can restore.

The other lines show the node's role in the cluster, the connection to the source, how far the
stored binlog reaches, the disk, and the replicas with their lag. Each problem comes with the
next step for you. In an outage, docs/outage.md leads you to the right runbook.

At a terminal, the command prints all problems first, and shortens the rest. With --all, or if
the output goes into a pipe, it prints all details.`

func statusCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the status of a running node: cluster, source, binlog, disk, replicas",
		Long:  statusHelp,
		Example: `  kingbus status
  kingbus status --all
  kingbus status --json
  kingbus status --admin https://db1:8307 --admin-tls-ca ca.pem --admin-token-file admin.token`,
	}
	all := cmd.Flags().Bool("all", false, "show all details, also at a terminal")
	return cli.Listing(p, cmd, api.OpGetStatus, func(ctx context.Context, c *cli.Client, st api.Status) error {
		if *all || !cli.IsTerminal(p.Stdout) {
			return printStatus(p.Stdout, st)
		}
		return printShortStatus(ctx, p, c, st)
	})
}

// printStatus writes the status as text.
func printStatus(out io.Writer, st api.Status) error {
	return cli.PrintTrimmed(out, func(out io.Writer) error { return writeStatus(out, st) })
}

// nameWidth is the width of the column of names, so that all blocks have the same columns.
const nameWidth = 15

// printRow writes one line with a name and a text.
type printRow func(name, format string, args ...any)

func writeStatus(out io.Writer, st api.Status) error {
	w := tabwriter.NewWriter(out, nameWidth, 8, 2, ' ', 0)
	row := printRow(func(name, format string, args ...any) {
		fmt.Fprintf(w, "%s\t%s\n", name, fmt.Sprintf(format, args...))
	})

	if st.Verdict != nil {
		printSummary(row, st.Now, *st.Verdict)
	}
	for _, f := range st.VoterFindings {
		name := "NEXT LEADER"
		switch f.ID {
		case check.VoterBlocked:
			name = "BLOCKED NODE"
		case check.AsLocalhost:
			name = "SECURITY"
		}
		row(name, "%s", cli.Printable(f.Text))
		row("  what to do", "%s", cli.Printable(strings.TrimPrefix(f.Command+"; "+f.Next, "; ")))
	}
	for _, p := range st.Comparing {
		row("comparison", "%s", cli.Printable(p.String()))
	}
	printUpgrade(row, st)
	printUpgradeDetails(row, st)
	row("", "")
	printNode(row.all, st)
	if c := st.Cluster; c.Role != "" && (len(c.Members) != 1 || c.Stale) { // a single node has no table of members
		row("cluster", "%s", ClusterText(c, st.Now))
		if err := w.Flush(); err != nil {
			return err
		}
		if err := WriteMembers(out, c); err != nil {
			return err
		}
		printPlacement(row, st.Placement)
	}
	row("", "")
	printSource(row.all, st, nil)
	row("", "")
	printBinlog(row.all, st)
	row("disk", "%s", diskText(st.Disk))
	printEncryption(row, st.Encryption)
	if st.Archive != nil {
		printArchiveStatus(row.all, st)
	}
	if st.Port != nil {
		printPort(row.all, *st.Port)
	}
	if st.Reads != nil {
		printReads(row.all, st.Now, *st.Reads)
	}
	row("", "")
	if len(st.Replicas) == 0 {
		row("replicas", "none connected to this node")
	} else {
		row("replicas", "%d", len(st.Replicas))
		printWaits(row.all, st.SemiSync)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if len(st.Replicas) > 0 {
		if err := WriteReplicas(out, st.Now, st.Replicas); err != nil {
			return err
		}
	}
	if len(st.Slots) > 0 {
		if _, err := fmt.Fprintf(out, "%-*s%d\n", nameWidth, "slots", len(st.Slots)); err != nil {
			return err
		}
		if err := WriteSlots(out, st.Slots); err != nil {
			return err
		}
	}
	return writeTurnedAway(out, st.Now, st.TurnedAway)
}

func printNode(rows codedRows, st api.Status) {
	row, summary := rows(rowDetail), rows(rowSummary)
	ready := "ready"
	if !st.Ready {
		ready = "NOT READY: " + strings.Join(st.Reasons, "; ")
	}
	summary("node", "%s, %s, up %s", ready, st.Version, cli.Span(st.Now.Sub(st.Started)))
	row("raft", "%s in term %d, applied %d of %d entries", st.Cluster.Role, st.Node.Term, st.Node.Applied,
		st.Node.LastIndex)
	if st.Cluster.Damaged > 0 {
		row("  CORRUPT", "%s", check.CorruptLog(st.Cluster.Name).Line())
	}
	row("identity", "server id %d, server uuid %s", st.Node.ServerID, cli.OrNone(st.Node.ServerUUID))
}

// printReads prints which server answers forwarded reads, and what is wrong with it.
func printReads(rows codedRows, now time.Time, r readproxy.Status) {
	row, fault := rows(rowDetail), rows(rowFault)
	row("reads", "forwarded to %s; %d of %d connections in use", cli.OrNone(r.Address), r.Connections, r.Limit)
	if r.Refused > 0 {
		fault("", "%d sessions got none: raise --reads-connections, or close sessions", r.Refused)
	}
	if r.Error != "" {
		row("", "ERROR: %s (%s)", cli.Printable(r.Error), ago(now, r.Checked))
	}
	for _, what := range r.Differs {
		fault("", "CLIENTS CAN GET OTHER DATA THAN FROM THE SOURCE: %s", cli.Printable(what))
	}
	if len(r.Writes) > 0 {
		fault("", "THE ACCOUNT OF --reads-user CAN DO MORE THAN READ: revoke %s at %s",
			cli.Printable(strings.Join(r.Writes, ", ")), r.Address)
	}
}

func printBinlog(rows codedRows, st api.Status) {
	row, summary := rows(rowDetail), rows(rowSummary)
	s := st.Stream
	if s.End.File == "" {
		summary("binlog", "empty")
	} else {
		summary("binlog", "ends at %s", s.End)
	}
	row("gtid executed", "%s", cli.SetText(s.Executed))
	if !s.GTIDPosition.IsEmpty() {
		row("gtid position", "%s", s.GTIDPosition)
	}
	row("gtid purged", "%s", cli.SetText(s.Purged))
	for _, text := range rewindTexts(st.Rewinds) {
		row("rewind", "%s", text)
	}
	for _, text := range historyTexts(s.Histories) {
		row("history", "%s", text)
	}
	if n := len(s.Files); n > 0 {
		row("files", "%d, %s to %s, %s", n, s.Files[0].Name, s.Files[n-1].Name, config.FormatSize(s.Bytes))
	}
	if s.Held != nil {
		row("", "%s has expired, but stays: %s", cli.Printable(s.Held.File), s.Held.Reason)
	}
	if s.LastEvent.IsZero() {
		row("transactions", "none")
	} else {
		row("transactions", "%d, newest event %s", s.Transactions, ago(st.Now, s.LastEvent))
	}
}

func diskText(d api.Disk) string {
	text := fmt.Sprintf("%s used in %s, ", config.FormatSize(uint64(max(d.Used, 0))), d.Dir)
	if d.Error != "" {
		return text + "free space not known: " + d.Error
	}
	text += config.FormatSize(d.Free) + " of " + config.FormatSize(d.Total) + " free"
	if d.Free < d.Reserve {
		text += fmt.Sprintf("; BELOW THE RESERVE of %s: kingbus receives nothing from the source until there is more "+
			"free space",
			config.FormatSize(d.Reserve))
	}
	return text
}

// printArchiveStatus prints what `kingbus status` shows of the archive.
func printArchiveStatus(rows codedRows, st api.Status) {
	row, summary, fault := rows(rowDetail), rows(rowSummary), rows(rowFault)
	a := st.Archive
	if a.Error != "" && a.Files == 0 { // nobody may have listed it
		summary("archive", "%s, size not known", cli.Printable(a.URL))
	} else {
		summary("archive", "%s, %s, %s", cli.Printable(a.URL), cli.Count(a.Files, "whole file"),
			config.FormatSize(a.Bytes))
	}
	if !a.Newest.IsZero() && a.Backups.Any() {
		row("  binlog", "%s to %s", cli.TimeText(a.Oldest), cli.TimeText(a.Newest))
	} else if !a.Newest.IsZero() {
		row("  restorable", "%s to %s, if you have a backup", cli.TimeText(a.Oldest), cli.TimeText(a.Newest))
	}
	cli.PrintBackups(row, "  backups", a.Backups)
	if a.Backups != nil && !a.Backups.Gone.IsZero() {
		row("  GONE", "%s", severity.Of("backups_gone").Text)
	}
	if l := a.Locked; l != nil {
		fault("  locked", "%s up to %s: no node has the key that ends with %s. Add it to --archive-identity-file",
			cli.Count(l.Files, "file"), cli.Printable(l.Newest), cli.Printable(strings.Join(l.Keys, " or ")))
	}
	if a.Expiring != nil {
		row("  EXPIRING", "%s", cli.ExpiringText(*a.Expiring))
	}
	if a.BehindBytes > 0 {
		summary("  behind", "%s, %s", cli.Span(time.Duration(a.BehindSeconds*float64(time.Second))),
			config.FormatSize(a.BehindBytes))
	}
	if a.HeldBytes > 0 {
		row("", "the nodes keep %s of expired binlog for it, of at most %s (--archive-hold)",
			config.FormatSize(a.HeldBytes), config.FormatSize(a.HeldLimit))
	}
	if a.Settings != "" {
		row("  settings", "%s", cli.Printable(a.Settings))
	}
	if len(a.Keys) > 0 {
		row("  encrypted", "for age1…%s", cli.Printable(strings.Join(a.Keys, ", age1…")))
	}
	if lost := a.Incomplete; lost != nil {
		row("  INCOMPLETE", "%s", cli.Printable(lost.Last)+"; `kingbus archive verify` lists all")
	}
	if a.Error != "" {
		text := cli.Printable(a.Error)
		if !a.Since.IsZero() {
			text += " (since " + cli.TimeText(a.Since) + ")"
		}
		row("  ERROR", "%s", text)
	}
	for _, name := range a.Differs {
		row("", "NODE %s HAS ANOTHER ARCHIVE OR NONE: give all nodes the same --archive", cli.Printable(name))
	}
	for _, g := range a.Missing {
		row("  MISSING", "%s between %s and %s: no moment from %s to %s can be restored. Make a backup, if there is "+
			"none from after that", cli.Count(g.Files, "file"), cli.Printable(g.After), cli.Printable(g.Before),
			cli.TimeText(g.From),
			cli.TimeText(g.To))
	}
}

// printWaits describes the acknowledgements of this node's semi-sync replicas. The node only counts them.
func printWaits(rows codedRows, s semisync.SourceStatus) {
	row, fault := rows(rowDetail), rows(rowFault)
	if s.Clients == 0 {
		return
	}
	state := "on"
	switch {
	case !s.Enabled:
		state = "disabled"
	case !s.On:
		state = "FALLEN BACK to asynchronous replication"
	}
	fault("  semi-sync", "%s, %d replicas; %d transactions acknowledged, %d not; fell back %d times",
		state, s.Clients, s.YesTx, s.NoTx, s.NoTimes)
	row("", "this only counts acknowledgements: commits wait for replicas only with acknowledge=quorum+N")
}

// writeTurnedAway lists refused replicas, with the reasons.
func writeTurnedAway(out io.Writer, now time.Time, list []server.TurnedAway) error {
	for _, r := range list {
		what := "reconnects"
		times := fmt.Sprintf("%d times in %s, last %s", r.Times, cli.Span(r.Last.Sub(r.Since)), ago(now, r.Last))
		if r.Final {
			what = "STOPPED by error 1236"
		}
		if r.Times == 1 {
			times = "once, " + ago(now, r.Last)
		}
		name := cli.OrNone(cli.Printable(cmp.Or(r.ReportHost, r.Program)))
		_, err := fmt.Fprintf(out, "  %s at %s, server id %d: %s, refused %s\n    %s\n",
			name, r.Address, r.ServerID, what, times, cli.Printable(r.Reason))
		if err != nil {
			return err
		}
	}
	return nil
}

// WriteReplicas writes the table of the replicas of a node.
func WriteReplicas(out io.Writer, now time.Time, replicas []api.Replica) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "  SESSION\tSERVER ID\tNAME\tADDRESS\tMODE\tSENT UP TO\tLAG\tSTATE\tSINCE")
	for _, r := range replicas {
		name := cli.OrNone(cli.Printable(cmp.Or(r.ReportHost, r.Program)))
		fmt.Fprintf(w, "  %d\t%d\t%s\t%s\t%s\t%s\t%s, %ds\t%s\t%s\n",
			r.Session, r.ServerID, name, r.Address, r.Mode, positionText(r.Sent),
			config.FormatSize(r.LagBytes), r.LagSeconds, r.State, ago(now, r.Since))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, r := range replicas {
		if r.WaitsFor != "" {
			if _, err := fmt.Fprintf(out, "  session %d waits: %s\n", r.Session,
				cli.Printable(r.WaitsFor)); err != nil {
				return err
			}
		}
	}
	return nil
}

// semiSyncText describes how commits at the source depend on kingbus.
func semiSyncText(now time.Time, s semisync.Status) string {
	var text string
	switch {
	case s.Mode == acking.ModeOff:
		text = "off, as configured"
	case s.State == semisync.StateOff:
		text = "not offered by the source"
	case s.State == semisync.StateAside:
		text = string(s.State)
	default:
		text = fmt.Sprintf("%s, since %s; %d acknowledgements", s.State, ago(now, s.Since), s.Acknowledged)
	}
	if s.FellBack > 0 {
		text += fmt.Sprintf("; it fell back %d times", s.FellBack)
	}
	if s.Noticed != "" {
		text += fmt.Sprintf("; connected again %s: %s", ago(now, s.NoticedAt), cli.Printable(s.Noticed))
	}
	if s.Starved() {
		text += fmt.Sprintf(
			"; COMMITS WAIT for %d of them until the source's timeout, and it has %d",
			s.Wanted,
			s.Clients,
		)
	} else if s.Enabled && s.Wanted > max(s.Clients, 1) {
		text += fmt.Sprintf(
			"; THE SOURCE WANTS %d REPLICAS to acknowledge and has %d. kingbus counts as one, however many "+
				"replicas it has: %s",
			s.Wanted, s.Clients, verdict.WantOne,
		)
	}
	return text
}

// chainText describes what acknowledgements wait for in addition to the quorum.
func chainText(now time.Time, c *semisync.ChainStatus) string {
	text := fmt.Sprintf("quorum+%d, then %s after %s: %s", c.Replicas, c.Policy, c.Timeout, c.State)
	if c.Waiting > 0 {
		text += fmt.Sprintf("; %d wait, since %s", c.Waiting, ago(now, c.Since))
	}
	if c.Degraded > 0 {
		text += fmt.Sprintf("; replicas took too long %d times", c.Degraded)
	}
	if c.State == semisync.ChainHolds {
		text += "; " + verdict.StartLagging
	}
	if len(c.Have) < c.Replicas {
		text += fmt.Sprintf(
			"; ONLY %d REPLICAS have ever acknowledged: connect more with semi-sync switched on",
			len(c.Have),
		)
	}
	return text
}

// falseSource reports whether a server that impersonates the source can get the password.
func falseSource(mode string) bool {
	m, err := wire.ParseTLSMode(mode)
	return err == nil && m < wire.TLSPinned
}

// PrintSourceAlone prints the rows of the status about the source, with the verdict, for `kingbus source show`.
func PrintSourceAlone(row func(name, format string, args ...any), st api.Status) {
	printSource(printRow(row).all, st, new(admin.VerdictOf(st.Source)))
}

// printSource prints the link to the source. v is nil if the verdict is printed elsewhere.
func printSource(rows codedRows, st api.Status, v *verdict.Verdict) {
	row, summary := rows(rowDetail), rows(rowSummary)
	s := st.Source
	if s.Address == "" {
		summary("source", "%s; the node serves what it has", s.State)
	} else {
		state := s.State
		if state == api.SourceFollowed {
			state += ", " + cli.OrNone(cli.Printable(st.Cluster.Leader)) + ","
		}
		where := s.Address
		if s.Connected {
			where += " for " + cli.Span(st.Now.Sub(s.Since))
		}
		summary("source", "%s at %s", state, where)
	}
	if m := s.Moved; m != nil {
		summary("  new leader", "%s took over from %s %s: %s could not reach the source (%s)", cli.Printable(m.To),
			cli.Printable(m.From), ago(st.Now, m.At), cli.Printable(m.From), cli.Printable(m.Error))
	}
	switch {
	case s.Version == "":
	case s.ServerUUID == "": // MariaDB has none
		row("  server", "%s", cli.Printable(s.Version))
	default:
		row("  server", "%s, uuid %s", cli.Printable(s.Version), cli.Printable(s.ServerUUID))
	}
	if s.Connected {
		secure := "none: the connection is not encrypted"
		if s.TLS != "" {
			secure = s.TLS
		}
		row("  TLS", "%s", cli.Printable(secure))
		if falseSource(s.TLSMode) {
			row("", "%s does not protect against a server that impersonates the source; pinned does (--source-tls)",
				cli.Printable(s.TLSMode))
		}
	}
	if s.Connected {
		printSemiSync(rows, st.Now, s.SemiSync)
	} else if s.LeaderSemiSync != nil {
		printSemiSync(rows, st.Now, *s.LeaderSemiSync)
	}
	if s.Address != "" && v != nil {
		printVerdict(row, *v, s.NextStep != "")
	}
	if s.Coordinates.File != "" {
		row("  committed", "up to %s of the source", s.Coordinates)
	}
	if !s.LastHeard.IsZero() {
		row("  last heard", "%s", ago(st.Now, s.LastHeard))
	}
	printUpstream(row, s.Upstream)
	if s.Kept != nil && s.Kept.Warning != "" {
		row("  WARNING", "%s", cli.Printable(s.Kept.Warning))
		row("", "%s", cli.Printable(s.Kept.NextStep))
	}
	if s.Error != "" {
		when := "last error"
		if !s.Connected && s.State != api.SourceFollowed && s.State != string(source.StateWaiting) {
			when = "ERROR"
		}
		row("  "+when, "%s (%s)", cli.Printable(s.Error), ago(st.Now, s.ErrorAt))
	}
	if s.NextStep != "" {
		row("  what to do", "%s", cli.Printable(s.NextStep))
	}
	if !s.NextTry.IsZero() {
		summary("  next try", "in %s", cli.Span(max(0, s.NextTry.Sub(st.Now))))
	}
}

func printUpstream(row printRow, u *source.Upstream) {
	switch {
	case u == nil:
		return
	case u.Stale != "":
		row("  STALE", "%s", cli.Printable(u.Text()))
	default:
		row("  upstream", "unknown: %s", cli.Printable(u.Unknown))
	}
	if u.NextStep != "" {
		row("", "%s", cli.Printable(u.NextStep))
	}
}

func printSemiSync(rows codedRows, now time.Time, s semisync.Status) {
	row, summary := rows(rowDetail), rows(rowSummary)
	summary("  semi-sync", "%s", semiSyncText(now, s))
	if advice := s.Advice(); advice != "" {
		row("", "%s", advice)
	}
	if s.Chain == nil {
		return
	}
	summary("  acknowledge", "%s", chainText(now, s.Chain))
	for _, r := range s.Chain.Have {
		at := ""
		if r.Node != "" {
			at = " at node " + cli.Printable(r.Node)
		}
		row("", "replica %s%s has %s", cli.Printable(r.Replica), at, positionText(r.At))
	}
}

func positionText(at binlog.Position) string {
	if at.File == "" {
		return "nothing yet"
	}
	return cli.Printable(at.String())
}

func ago(now, t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	if d := now.Sub(t); d >= time.Second {
		return cli.Span(d) + " ago"
	}
	return "just now"
}
