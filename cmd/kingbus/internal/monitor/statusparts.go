package monitor

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/failover/roster"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/history"
)

// printPort prints the lines of the status about primary-listen.
func printPort(rows codedRows, s primaryproxy.Status) {
	row, summary, fault := rows(rowDetail), rows(rowSummary), rows(rowFault)
	state, clients := "forwards nothing now", "all networks"
	switch {
	case s.Unaccepted != "":
		state = "forwards nothing, because " + cli.Printable(s.Unaccepted)
	case s.Suspended:
		state = fmt.Sprintf("holds %d connections until this node has a majority again", s.Connections)
	case s.Target != "":
		state = fmt.Sprintf("forwards %d of at most %d connections to %s", s.Connections, s.Limit,
			cli.Printable(s.Target))
	}
	if s.Networks != "" {
		clients = cli.Printable(s.Networks)
	}
	if s.Closed {
		clients = "nobody"
	}
	summary("applications", "%s %s; open to %s", cli.Printable(s.Address), state, clients)
	if s.Closed {
		fault("  CLOSED", "name the networks of your applications with "+
			"`kingbus config set primary-networks=NETWORKS`, like 10.0.1.0/24. To admit everybody, give 0.0.0.0/0,::/0")
	}
	var refused []string
	for _, reason := range slices.Sorted(maps.Keys(s.Refused)) {
		if n := s.Refused[reason]; n > 0 {
			refused = append(refused, fmt.Sprintf("%d %s", n, cli.Printable(reason)))
		}
	}
	if len(refused) > 0 {
		summary("  refused", "%s", strings.Join(refused, ", "))
	}
	if s.Held > 0 {
		row("  delayed", "%d responses, for %.1f ms on average; %d of them dropped", s.Held,
			1000*s.HeldSeconds/float64(s.Held), s.Dropped)
	}
	if s.HoldingSeconds >= 1 {
		fault("  DELAYED NOW", "%d responses, for up to %.1f s", s.Holding, s.HoldingSeconds)
	}
}

// printEncryption prints a row for each node that encrypts its data.
func printEncryption(row printRow, nodes []check.Encryption) {
	name := "  encrypted"
	for _, e := range nodes {
		plain := "no plain data remains"
		if e.PlainBytes > 0 {
			plain = config.FormatSize(uint64(e.PlainBytes)) + " of plain data remains"
		}
		row(name, "%s for %s; %s", cli.Printable(e.Node), cli.Printable(strings.Join(e.Keys, ", ")), plain)
		name = ""
		if e.Error != "" {
			row(name, "ERROR: %s", cli.Printable(e.Error))
		}
	}
}

// maxShownHistories limits the histories in the status.
const maxShownHistories = 5

// historyTexts describes the newest histories after the first one.
func historyTexts(list history.List) (texts []string) {
	for _, h := range list[max(0, len(list)-maxShownHistories):] {
		text := fmt.Sprintf("%d began at %s, after %s", h.Number, h.Began.UTC().Format(time.DateTime+" MST"), h.End)
		if !h.Abandoned.IsEmpty() {
			text += "; abandoned " + history.Brief(h.Abandoned)
		}
		if !h.Missing.IsEmpty() {
			text += "; never received " + history.Brief(h.Missing)
		}
		texts = append(texts, cli.Printable(text))
	}
	return texts
}

// RewindText describes a stored rewind.
func RewindText(w roster.Rewind) string {
	text := fmt.Sprintf("rewind %d of %s, begun %s: %s", w.ID, w.Server, w.Started.Format(time.RFC3339), w.State())
	return cli.Printable(text)
}

// rewindTexts returns the lines for the status: the unfinished rewinds, or else the last one.
func rewindTexts(s *api.RewindStatus) (texts []string) {
	if s == nil {
		return nil
	}
	for _, w := range s.Unfinished {
		texts = append(texts, RewindText(w))
	}
	if texts == nil {
		return []string{RewindText(s.Last) + "; `kingbus server rewinds` has the transactions"}
	}
	return texts
}

// WriteSlots writes the table of the slots.
func WriteSlots(out io.Writer, slots []slot.Status) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "  SLOT\tUSER\tSERVER ID\tSTATE\tKEEPS FROM\tHOLDS BACK\tLIMITS")
	for _, s := range slots {
		id := "any"
		if s.ServerID != 0 {
			id = fmt.Sprint(s.ServerID)
		}
		held := "nothing"
		if s.HeldBytes > 0 {
			held = config.FormatSize(s.HeldBytes) + ", " + cli.Span(time.Duration(s.HeldSeconds)*time.Second)
		}
		state := s.State()
		if s.Lost != "" {
			state = "LOST"
		}
		fmt.Fprintf(w, "  %s\t%s\t%s\t%s\t%s\t%s\t%s, %s\n", cli.Printable(s.Name), cli.Printable(s.User), id, state,
			cli.Printable(s.File), held, config.FormatSize(s.MaxBytes),
			cli.Span(time.Duration(s.MaxSeconds)*time.Second))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, s := range slots {
		if s.Lost != "" {
			if _, err := fmt.Fprintf(out, "  slot %s is lost: %s\n", cli.Printable(s.Name),
				cli.Printable(s.Lost)); err != nil {
				return err
			}
		}
	}
	return nil
}
