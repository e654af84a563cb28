package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/console/viewer"
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// filesView is the page with the binlog files.
type filesView struct {
	Files []api.BinlogFile // the newest first
	// Recent is the second of the newest event, or "" if there is none.
	Recent string
}

// Files shows the binlog files, or goes to the time, GTID or position that ?find= names.
func (c *Console) Files(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: "Binlog"}
	if !c.api.Visitor(r).LoggedIn {
		return c.html(w, r, "", v)
	}
	st := c.api.Status()
	v.Node = st.Cluster.Name
	v.Asked = strings.TrimSpace(r.URL.Query().Get("find"))
	if v.Asked != "" {
		place, err := c.look(r.Context(), v.Asked)
		if err == nil {
			to := "/console/binlog/" + url.PathEscape(place.File) + "?pos=" + strconv.FormatUint(place.Pos, 10)
			http.Redirect(w, r, to, http.StatusSeeOther)
			return nil
		}
		v.fail(err)
	}
	files := filesView{Files: st.BinlogFiles()}
	slices.Reverse(files.Files)
	if last := st.Stream.LastEvent; !last.IsZero() {
		files.Recent = last.UTC().Format(time.DateTime)
	}
	v.Page = files
	return c.html(w, r, "files", v)
}

// look finds the place that a text names.
func (c *Console) look(ctx context.Context, text string) (binlog.Position, error) {
	// The order matters: a date looks like a GTID of MariaDB, and a time or a GTID like a position.
	_, notDate := time.Parse(time.DateOnly, text)
	if id, err := gtid.ParseAnyGTID(text); err == nil && notDate != nil {
		place, err := c.api.Find(ctx, stream.Target{GTID: id})
		return place.Position, err
	}
	if moment, err := input.ParseMoment(text, time.UTC); err == nil {
		when := stream.At(moment.At)
		if moment.At.IsZero() {
			when = stream.Ago(moment.Ago)
		}
		place, err := c.api.Find(ctx, stream.Target{Time: when})
		return place.Position, err
	}
	if at, err := binlog.ParsePosition(text); err == nil && binlog.ValidName(at.File) == nil {
		return scan.Boundary(ctx, c.api, at)
	}
	dated := c.api.Status().Now.UTC().Format(time.DateOnly) + " " + text
	if _, err := input.Time(dated, time.UTC); err == nil && strings.Contains(text, ":") {
		return binlog.Position{}, admin.NewError(api.CodeBadRequest, "this time has no date", "write it like "+dated)
	}
	return binlog.Position{}, admin.NewError(
		api.CodeBadRequest, "this is neither a time, nor a GTID, nor a position",
		"write it like 2026-01-31 12:00:00, 10m, 3e11fa47-71ca-11e1-9e33-c80aa9429562:23 or binlog.000042:157",
	)
}

// fileView is a page with transactions.
type fileView struct {
	File string
	api.Transactions
	// First is where the page begins. Backward means that it has the transactions before a position.
	First    binlog.Position
	Backward bool
}

// Transactions shows the transactions of {file} from ?pos= on, or those before ?before=.
func (c *Console) Transactions(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: r.PathValue("file")}
	if !c.api.Visitor(r).LoggedIn {
		return c.html(w, r, "", v)
	}
	st, page := c.api.Status(), fileView{File: r.PathValue("file")}
	before, err := strconv.ParseUint(r.URL.Query().Get("before"), 10, 64)
	if err == nil {
		page, err = c.earlier(r, st.BinlogFiles(), binlog.Position{File: page.File, Pos: before})
	} else {
		page.Transactions, err = c.api.Transactions(r)
	}
	v.fail(err)
	page.First = page.Next
	if list := page.Transactions.Transactions; len(list) > 0 {
		page.First = list[0].Position
	}
	v.Node, v.Page = st.Cluster.Name, page
	return c.html(w, r, "transactions", v)
}

const (
	// earlierBytes is how far earlier goes back. One response has room for all transactions in them.
	earlierBytes = 16 << 10
	// earlierFiles limits how many files without transactions it passes.
	earlierFiles = 20
)

// earlier returns the transactions before a boundary. They can be in an earlier file.
func (c *Console) earlier(r *http.Request, files []api.BinlogFile, end binlog.Position) (fileView, error) {
	i := slices.IndexFunc(files, func(f api.BinlogFile) bool { return f.Name == end.File })
	for oldest := max(0, i-earlierFiles); ; i-- {
		from := binlog.Position{File: end.File, Pos: max(end.Pos, earlierBytes+binlog.MagicSize) - earlierBytes}
		from, err := scan.Boundary(r.Context(), c.api, from)
		if err != nil {
			return fileView{}, err
		}
		ask := r.Clone(r.Context())
		ask.SetPathValue("file", from.File)
		ask.URL.RawQuery = fmt.Sprintf("pos=%d&count=%d", from.Pos, viewer.MaxTransactions)
		out, err := c.api.Transactions(ask)
		if n := slices.IndexFunc(out.Transactions, func(t viewer.Transaction) bool {
			return t.Position.File != end.File || t.Position.Pos >= end.Pos
		}); n >= 0 {
			out.Transactions, out.Next = out.Transactions[:n], out.Transactions[n].Position
		}
		if err != nil || len(out.Transactions) > 0 || i <= oldest {
			return fileView{File: end.File, Transactions: out, Backward: true}, err
		}
		end = binlog.Position{File: files[i-1].Name, Pos: files[i-1].Size}
	}
}
