package admin

import (
	"context"
	"errors"
	"net/http"

	"kingbus/internal/undo"
)

// Undoer writes scripts that reverse transactions. *undo.Undoer implements it, and describes the method.
type Undoer interface {
	Run(ctx context.Context, req undo.Request, emit func(undo.Line) error) error
}

// UndoLine is a line of the response to a request for a script. It has exactly one field. The last line
// has plan or failure. Discard the script unless the last line has a plan that is complete.
type UndoLine struct {
	undo.Line
	Failure *Failure `json:"failure,omitempty"`
}

func (s *Server) undo(w http.ResponseWriter, r *http.Request) {
	b, err := s.bodyUpTo(w, r, maxSetBody)
	var req undo.Request
	if err == nil {
		req, err = decode[undo.Request](b, "what to undo")
	}
	if err == nil {
		err = req.Check()
	}
	var done func()
	if err == nil {
		done, err = s.admitScan(s.cfg.Undo != nil)
	}
	if err != nil {
		s.fail(w, err)
		return
	}
	defer done()
	s.writeLines(w, func(line func(any)) {
		var encoded encodedLine
		err := s.runScan(r, func(ctx context.Context) error {
			return s.cfg.Undo.Run(ctx, req, func(l undo.Line) error {
				if l.Script != "" {
					encoded = appendScriptLine(encoded[:0], l.Script)
					line(encoded)
				} else {
					line(UndoLine{Line: l})
				}
				return r.Context().Err()
			})
		})
		if err != nil {
			f := UndoFailure(err)
			line(UndoLine{Failure: &f})
		}
	})
}

// UndoFailure describes an error of an Undoer.
func UndoFailure(err error) Failure {
	_, f := FailureOf(err)
	if why := (*undo.Refusal)(nil); errors.As(err, &why) {
		_, f = FailureOf(&failure{CodeConflict, err, why.Next})
	}
	if offer := (*undo.Offer)(nil); errors.As(err, &offer) {
		f.Flags = offer.Flags
	}
	return f
}
