package admin

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
)

// Nearly all bytes of a response to an undo are pieces of the script, and package json would take longer for them
// than the undo itself. A script is printable ASCII with line breaks.
const scriptPrefix, scriptSuffix = `{"script":"`, "\"}\n"

// encodedLine is a line of JSON, with its line break.
type encodedLine []byte

// appendScriptLine appends the line for a piece of a script.
func appendScriptLine(dst encodedLine, piece string) encodedLine {
	piece = strings.ReplaceAll(strings.ReplaceAll(piece, `\`, `\\`), `"`, `\"`)
	dst = append(dst, scriptPrefix...)
	for {
		text, rest, found := strings.Cut(piece, "\n")
		dst = append(dst, text...)
		if !found {
			return append(dst, scriptSuffix...)
		}
		dst, piece = append(dst, `\n`...), rest
	}
}

// UndoReader reads the response to a request for a script.
type UndoReader struct {
	in     *bufio.Reader
	script []byte
}

// NewUndoReader returns a reader for the body of a response.
func NewUndoReader(body io.Reader) *UndoReader {
	return &UndoReader{in: bufio.NewReaderSize(body, 256<<10)}
}

// Next returns the next line. A piece of the script is in script, which is valid until the next call.
func (r *UndoReader) Next() (line UndoLine, script []byte, err error) {
	b, err := r.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		head := bytes.Clone(b)
		b, err = r.in.ReadBytes('\n')
		b = append(head, b...) //nolint:gocritic // head is a copy
	}
	switch {
	case err != nil:
		return line, nil, err
	case r.unescape(b):
		return line, r.script, nil
	}
	err = json.Unmarshal(b, &line)
	script, line.Script = []byte(line.Script), ""
	return line, script, err
}

// unescape sets r.script if a line is like those of appendScriptLine.
func (r *UndoReader) unescape(line []byte) bool {
	rest, begins := bytes.CutPrefix(line, []byte(scriptPrefix))
	rest, ends := bytes.CutSuffix(rest, []byte(scriptSuffix))
	if !begins || !ends {
		return false
	}
	for r.script = r.script[:0]; ; {
		text, escape, found := bytes.Cut(rest, []byte(`\`))
		r.script = append(r.script, text...)
		switch {
		case bytes.IndexByte(text, '"') >= 0:
			return false
		case len(escape) == 0:
			return !found
		case escape[0] == 'n':
			r.script = append(r.script, '\n')
		case escape[0] == '"' || escape[0] == '\\':
			r.script = append(r.script, escape[0])
		default:
			return false
		}
		rest = escape[1:]
	}
}
