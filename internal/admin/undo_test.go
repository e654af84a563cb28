package admin

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/undo"
)

// undoer writes a piece of a script. It then refuses plain SQL, and completes all other requests.
type undoer struct{}

func (undoer) Run(_ context.Context, req undo.Request, emit func(undo.Line) error) error {
	if err := emit(undo.Line{Script: "-- a script\n"}); err != nil {
		return err
	}
	if req.PlainSQL {
		return &undo.Refusal{Why: "it has a trigger", Next: "use a backup"}
	}
	return emit(undo.Line{Plan: &undo.Plan{
		Tables: []undo.TablePlan{}, ChangedRows: []undo.ChangedRow{}, Warnings: []string{}, Complete: true,
	}})
}

func (undoer) Describe(_ context.Context, _ undo.Account, n lexer.TableName) ([]*schema.Table, gtid.Set, error) {
	return []*schema.Table{{Schema: n.Schema, Name: n.Table}}, gtid.Set{}, nil
}

// TestUndoRefusal: a refusal after the first piece of the script is the last line, and has its advice.
func TestUndoRefusal(t *testing.T) {
	r := httptest.NewRequestWithContext(t.Context(), "POST", "http://localhost/api/v1/undo",
		strings.NewReader(`{"transactions": ["0-1-5"], "plain_sql": true}`))
	r.Header.Set("Content-Type", asJSON)
	api.Authorize(r, testToken)
	w := httptest.NewRecorder()
	newServer(t, sample(), exporter{}).Handler().ServeHTTP(w, r)
	const want = `{"script":"-- a script\n"}` + "\n" +
		`{"failure":{"error":"it has a trigger","code":"conflict","next":"use a backup"}}` + "\n"
	if w.Body.String() != want {
		t.Errorf("got\n%swant\n%s", w.Body, want)
	}
}
