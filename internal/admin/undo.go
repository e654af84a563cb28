package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/undo"
)

// Undoer writes scripts that reverse transactions. *undo.Undoer implements it, and describes the methods.
type Undoer interface {
	Run(ctx context.Context, req undo.Request, emit func(undo.Line) error) error
	Describe(ctx context.Context, as undo.Account, name lexer.TableName) ([]*schema.Table, gtid.Set, error)
}

func (s *Server) describeTable(
	ctx context.Context, _ *http.Request, q api.DescribeTable,
) (d api.TableDescription, _ string, _ error) {
	done, err := s.admitScan(s.cfg.Undo != nil)
	if err != nil {
		return d, "", err
	}
	defer done()
	tables, executed, err := s.cfg.Undo.Describe(ctx, q.Account, lexer.TableName{Schema: q.Schema, Table: q.Table})
	if why := (*undo.Refusal)(nil); errors.As(err, &why) {
		err = &failure{api.CodeConflict, err, why.Next}
	}
	if err != nil {
		return d, "", err
	}
	text, err := json.Marshal(tables)
	return api.TableDescription{Executed: executed, Definitions: string(text)}, "", err
}

func (s *Server) undo(r *http.Request, req undo.Request, out *lineWriter[api.UndoLine]) error {
	if err := req.Check(); err != nil {
		return err
	}
	done, err := s.admitScan(s.cfg.Undo != nil)
	if err != nil {
		return err
	}
	defer done()
	out.begin()
	var encoded []byte
	err = s.runScan(r, func(ctx context.Context) error {
		return s.cfg.Undo.Run(ctx, req, func(l undo.Line) error {
			trailOf(ctx).undone(req, l)
			if l.Script != "" {
				encoded = api.AppendScriptLine(encoded[:0], l.Script)
				out.sendEncoded(encoded)
			} else {
				out.send(api.UndoLine{Line: l})
			}
			return r.Context().Err()
		})
	})
	if err != nil {
		f := UndoFailure(err)
		out.send(api.UndoLine{Failure: &f})
	}
	return nil
}

// UndoFailure describes an error of an Undoer.
func UndoFailure(err error) api.Failure {
	_, f := FailureOf(err)
	if why := (*undo.Refusal)(nil); errors.As(err, &why) {
		_, f = FailureOf(&failure{api.CodeConflict, err, why.Next})
	}
	if offer := (*undo.Offer)(nil); errors.As(err, &offer) {
		f.Flags, f.Range, f.CascadedIn = offer.Flags, offer.Range, undo.CascadedIn(err)
	}
	return f
}
