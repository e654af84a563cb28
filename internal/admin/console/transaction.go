package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/console/viewer"
	"kingbus/internal/base/input"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/scan"
)

// transactionView is a page with one transaction.
type transactionView struct {
	api.TransactionEvents
	Sections []section
	// Undo and Restore are the commands that bring back the data before the transaction, or "".
	Undo, Restore string
	// Named is the address of a search that shows the rows with the names of their columns, or "".
	Named string
	// Related is the address of a search that shows what its connection did around it, or "".
	Related string
}

// section shows an event, or a run of rows events that do the same to one table.
type section struct {
	viewer.Event // the first one
	Events       int
	Bytes        uint64
	Rows         *rowsTable
}

// sections joins the rows events of each statement. A server begins a new one after every 8 KiB.
func sections(events []viewer.Event) (list []section) {
	for _, e := range events {
		if n := len(list); n == 0 || !list[n-1].continuesWith(e) {
			list = append(list, section{Event: e, Rows: &rowsTable{Columns: e.Columns, name: e.Name, key: e.Key}})
		}
		s := &list[len(list)-1]
		s.Events, s.Bytes, s.Partial = s.Events+1, s.Bytes+uint64(e.Bytes), s.Partial || e.Partial
		for _, row := range e.Rows {
			s.Rows.add(row)
		}
	}
	return list
}

func (s *section) continuesWith(e viewer.Event) bool {
	return e.Change != "" && e.Type == s.Type && e.Name == s.Name && e.RolledBack == s.RolledBack &&
		(len(e.Rows) == 0 || !s.Partial && slices.Equal(e.Columns, s.Columns))
}

// Transaction shows the transaction at {file} and {pos}.
func (c *Console) Transaction(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: r.PathValue("file") + ":" + r.PathValue("pos")}
	if !c.api.Visitor(r).LoggedIn {
		return c.html(w, r, "", v)
	}
	out, err := c.api.Events(r)
	v.fail(err)
	page, t := transactionView{TransactionEvents: out, Sections: sections(out.Events)}, out.Transaction
	if err == nil && t.GTID == "" { // it may be only the rest of a transaction
		if begins, err := scan.Boundary(r.Context(), c.api, t.Position); err == nil && t.Position.After(begins) {
			to := fmt.Sprintf("/console/binlog/%s/%d", url.PathEscape(begins.File), begins.Pos)
			http.Redirect(w, r, to, http.StatusSeeOther)
			return nil
		}
	}
	if out.NoUndo == "" {
		name := cmp.Or(t.GTID, t.Position.String())
		page.Undo = c.command("undo", name, "--out", search.UndoFile(name))
	}
	if t.GTID != "" {
		page.Restore = c.command("restore", "replay", "HOST", "--before-gtid", t.GTID, "--backup-gtids", "BACKUP",
			"--user", "USER", "--password-file", "FILE", "--dry-run")
	}
	if out.NamesLate && out.End.File != "" {
		page.Named = searchPath + "?" + url.Values{
			"before": {out.End.String()},
			"limit":  {"1"},
			"rows":   {"500"},
		}.Encode()
	}
	if len(t.Tables) > 0 && t.Outcome == "" && out.End.File != "" { // so it is the first match
		page.Related = searchPath + "?" + url.Values{
			"before": {out.End.String()}, "limit": {"1"}, "around": {"1"},
		}.Encode()
	}
	v.Node, v.Page = c.api.Status().Cluster.Name, page
	return c.html(w, r, "transaction", v)
}

// command returns a command for a shell on the node. It returns "" if a word has characters that are
// invisible on the page, or that a terminal would act on.
func (c *Console) command(words ...string) string {
	return commandLine(slices.Concat(words, c.api.Flags()))
}

// commandLine returns a command for a shell, or "" if a word is not printable.
func commandLine(words []string) string {
	out := []string{"kingbus"}
	for _, word := range words {
		if !printable(word) {
			return ""
		}
		out = append(out, input.Shell(word))
	}
	return strings.Join(out, " ")
}
