package console

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
)

// filesView is the page with the binlog files.
type filesView struct {
	Files []admin.BinlogFile // the newest first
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
	var t stream.Target
	// The order matters: a date looks like a GTID of MariaDB, and a time or a GTID like a position.
	if at, ok := parseTime(text); ok {
		t.Time = stream.At(at)
	} else if id, err := gtid.ParseAnyGTID(text); err == nil {
		t.GTID = id
	} else if at, err := binlog.ParsePosition(text); err == nil {
		t.Position = at
	} else {
		return binlog.Position{}, admin.NewError(
			admin.CodeBadRequest, "this is neither a time, nor a GTID, nor a position",
			"write it like 2026-01-31 12:00:00, 3e11fa47-71ca-11e1-9e33-c80aa9429562:23 or binlog.000042:157",
		)
	}
	return c.api.Find(ctx, t)
}

// parseTime parses a time as people and browsers write it. Without a zone, it is in UTC.
func parseTime(text string) (time.Time, bool) {
	for _, layout := range []string{
		time.RFC3339, "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04",
		"2006-01-02",
	} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// fileView is a page with transactions.
type fileView struct {
	File string
	admin.Transactions
}

// Transactions shows the transactions of {file} from ?pos= on.
func (c *Console) Transactions(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: r.PathValue("file")}
	if c.api.Visitor(r).LoggedIn {
		out, err := c.api.Transactions(r)
		v.fail(err)
		v.Node, v.Page = c.api.Status().Cluster.Name, fileView{r.PathValue("file"), out}
	}
	return c.html(w, r, "transactions", v)
}

// transactionView is a page with one transaction.
type transactionView struct {
	File, Pos string
	admin.TransactionEvents
}

// Transaction shows the transaction at {file} and {pos}.
func (c *Console) Transaction(w http.ResponseWriter, r *http.Request) error {
	v := view{Title: r.PathValue("file") + ":" + r.PathValue("pos")}
	if c.api.Visitor(r).LoggedIn {
		out, err := c.api.Events(r)
		v.fail(err)
		v.Node, v.Page = c.api.Status().Cluster.Name, transactionView{r.PathValue("file"), r.PathValue("pos"), out}
	}
	return c.html(w, r, "transaction", v)
}
