package api

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/history"
)

// Line is a line of a response with many lines.
type Line interface {
	// outcome reports whether the line has the result or the failure. Both end the response.
	outcome() (done bool, failure *Failure)
}

// FailureIn returns the failure in a line, or nil.
func FailureIn(l Line) *Failure {
	_, failure := l.outcome()
	return failure
}

// VerifyLine is one line of the response of /api/v1/cluster/verify. It has the progress, or in the
// last line the result or the error.
type VerifyLine struct {
	Entry  uint64            `json:"entry,omitempty"`
	Last   uint64            `json:"last,omitempty"`
	Result *cluster.Verified `json:"result,omitempty"`
	*Failure
}

// ArchiveLine is a line of the response to a request to verify the archive: the progress, or, in the last
// line, the result or the error.
type ArchiveLine struct {
	// Done is how many bytes of binlog were verified, and Total is how many there are.
	Done  uint64 `json:"done,omitempty"`
	Total uint64 `json:"total,omitempty"`
	// Result is what was found.
	Result *inspect.Verified `json:"result,omitempty"`
	// Failure is the reason why the archive could not be verified.
	Failure *Failure `json:"failure,omitempty"`
}

// HistoryLine is the response to a request for a new history. It has the plan or the failure.
type HistoryLine struct {
	Plan    *history.Plan `json:"plan,omitempty"`
	Failure *Failure      `json:"failure,omitempty"`
}

// SearchLine is a line of the response to a search. It has exactly one field. The last line has done
// or failure. Without such a line, the result is incomplete.
type SearchLine struct {
	search.Line
	Failure *Failure `json:"failure,omitempty"`
}

// UndoLine is a line of the response to a request for a script. It has exactly one field. The last line
// has plan or failure. Discard the script unless the last line has a plan that is complete.
type UndoLine struct {
	undo.Line
	Failure *Failure `json:"failure,omitempty"`
}

func (l VerifyLine) outcome() (bool, *Failure)  { return l.Result != nil, l.Failure }
func (l ArchiveLine) outcome() (bool, *Failure) { return l.Result != nil, l.Failure }
func (l HistoryLine) outcome() (bool, *Failure) { return l.Plan != nil, l.Failure }
func (l SearchLine) outcome() (bool, *Failure)  { return l.Done != nil, l.Failure }
func (l UndoLine) outcome() (bool, *Failure)    { return l.Plan != nil, l.Failure }

// readLine returns the next line, or io.EOF if the response ends between two lines.
func readLine[L any](in *bufio.Reader) (line L, _ error) {
	b, err := in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		head := bytes.Clone(b)
		b, err = in.ReadBytes('\n')
		b = slices.Concat(head, b)
	}
	if err != nil && (len(b) == 0 || !errors.Is(err, io.EOF)) {
		return line, err
	}
	if l, is := any(&line).(*UndoLine); is && l.unescape(b) {
		return line, nil
	}
	err = json.Unmarshal(b, &line)
	return line, err
}
