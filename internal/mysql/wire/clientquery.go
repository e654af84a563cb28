package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Result is the answer to a query.
type Result struct {
	Columns []Column   // nil if the statement returns no rows
	Rows    [][][]byte // by row and column; NULL is nil
	OK      OK
}

// Query runs a statement with the text protocol and reads the whole result, up to MaxResult bytes.
// After an *Error, the session can still be used. Any other error closes it. If ctx ends, its error
// is returned.
func (c *Client) Query(ctx context.Context, sql string) (*Result, error) {
	var res *Result
	err := c.exchange(ctx, func() (err error) {
		if err = c.Command(append([]byte{ComQuery}, sql...)); err == nil {
			res, err = c.readResult(nil)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return res, nil
}

// Each runs a statement, and passes each row to f. Only the size of a row is limited, by MaxPacket. An error
// of f closes the session.
func (c *Client) Each(ctx context.Context, sql string, f func(row [][]byte) error) error {
	var failed error
	err := c.exchange(ctx, func() (err error) {
		if err = c.Command(append([]byte{ComQuery}, sql...)); err == nil {
			_, err = c.readResult(func(row [][]byte) error {
				failed = f(row)
				return failed
			})
		}
		return err
	})
	if failed != nil {
		_ = c.Close() // the rest of the result is unread
		return failed
	}
	return err
}

// Exec runs a statement that returns no rows. If the server sends rows, Exec returns an error and
// closes the session.
func (c *Client) Exec(ctx context.Context, sql string) (OK, error) {
	return c.Do(ctx, append([]byte{ComQuery}, sql...))
}

// ExecAll runs statements that return no rows, until one of them fails. The server gets all of them
// at once. So it also runs them all if the connection breaks in between.
func (c *Client) ExecAll(ctx context.Context, statements ...string) error {
	return c.exchange(ctx, func() error {
		err := c.Command([]byte{ComSetOption, 0, 0}) // MYSQL_OPTION_MULTI_STATEMENTS_ON
		if err == nil {
			_, err = c.read(c.cfg.MaxResult) // EOF
		}
		if err == nil {
			err = c.Command(append([]byte{ComQuery}, strings.Join(statements, "; ")...))
		}
		for i := 0; i < len(statements) && err == nil; i++ {
			var p []byte
			if p, err = c.read(c.cfg.MaxResult); err != nil {
				break
			}
			ok, malformed := ParseOK(p)
			if more := i < len(statements)-1; malformed != nil || more != (ok.Status&StatusMoreResults != 0) {
				err = fmt.Errorf("answer to statement %d of %d: %w", i+1, len(statements), ErrMalformed)
			}
		}
		return err
	})
}

// Ping checks that the server answers.
func (c *Client) Ping(ctx context.Context) error {
	_, err := c.Do(ctx, []byte{ComPing})
	return err
}

// Do sends a command that the server answers with OK or an error, such as COM_REGISTER_SLAVE. The
// payload begins with the command byte.
func (c *Client) Do(ctx context.Context, payload []byte) (OK, error) {
	var ok OK
	err := c.exchange(ctx, func() (err error) {
		if err = c.Command(payload); err == nil {
			ok, err = c.readOK()
		}
		return err
	})
	return ok, err
}

// Prepared is a statement that the server has prepared.
type Prepared struct {
	Statement       uint32 // the server's number for it
	Params, Columns []Column
	Warnings        uint16
}

// Prepare prepares a statement.
func (c *Client) Prepare(ctx context.Context, sql string) (*Prepared, error) {
	var st *Prepared
	err := c.exchange(ctx, func() (err error) {
		if err = c.Command(append([]byte{ComStmtPrepare}, sql...)); err == nil {
			st, err = c.readPrepared()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return st, nil
}

// readPrepared reads Protocol::COM_STMT_PREPARE_Response.
func (c *Client) readPrepared() (*Prepared, error) {
	left := c.cfg.MaxResult
	p, err := c.readPart(&left)
	if err != nil {
		return nil, err
	}
	cur := NewCursor(p)
	if cur.U8() != headerOK {
		cur.Fail()
	}
	st := &Prepared{Statement: cur.U32()}
	columns, params := cur.U16(), cur.U16()
	cur.U8()
	st.Warnings = cur.U16()
	if cur.Err() != nil {
		return nil, fmt.Errorf("prepared statement: %w", ErrMalformed)
	}
	if st.Params, err = c.readColumns(uint64(params), &left); err == nil {
		st.Columns, err = c.readColumns(uint64(columns), &left)
	}
	return st, err
}

// Command sends a command, such as a dump request. The caller reads the answer from Conn. The
// payload begins with the command byte.
func (c *Client) Command(payload []byte) error {
	c.conn.ResetSequence()
	return c.conn.send(payload)
}

// exchange runs f, and interrupts it when ctx is done. After any error that did not come from the
// server, the connection is out of step, so exchange closes it.
func (c *Client) exchange(ctx context.Context, f func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	stop := c.conn.CloseOn(ctx)
	err := f()
	if !stop() {
		return context.Cause(ctx)
	}
	if refusal := (*Error)(nil); err != nil && !errors.As(err, &refusal) {
		_ = c.conn.Close()
	}
	return err
}

// read reads one packet of an answer.
func (c *Client) read(max int) ([]byte, error) {
	p, err := c.conn.ReadPacket(max)
	if err != nil {
		return nil, fmt.Errorf("read answer: %w", unexpected(err))
	}
	if len(p) == 0 {
		return nil, fmt.Errorf("empty answer: %w", ErrMalformed)
	}
	if p[0] == headerError {
		return nil, ParseError(p)
	}
	return p, nil
}

func (c *Client) readOK() (OK, error) {
	p, err := c.read(c.cfg.MaxResult)
	if err != nil {
		return OK{}, err
	}
	if p[0] != headerOK {
		return OK{}, fmt.Errorf("answer begins with 0x%02x instead of OK: %w", p[0], ErrMalformed)
	}
	return c.parseOK(p)
}

func (c *Client) parseOK(p []byte) (OK, error) {
	ok, err := ParseOK(p)
	if err == nil && ok.Status&StatusMoreResults != 0 {
		return OK{}, fmt.Errorf("the server sent more than one result: %w", ErrMalformed)
	}
	return ok, err
}

// readResult reads Protocol::COM_QUERY_Response. If each is not nil, it gets the rows instead of the result.
func (c *Client) readResult(each func([][]byte) error) (*Result, error) {
	p, err := c.read(c.cfg.MaxResult)
	if err != nil {
		return nil, err
	}
	switch p[0] {
	case headerOK:
		ok, err := c.parseOK(p)
		return &Result{OK: ok}, err
	case headerLocalFile:
		return nil, fmt.Errorf("refused: the server asks for a local file: %w", ErrMalformed)
	}
	cur := NewCursor(p)
	n, _ := cur.LenEnc()
	if cur.Err() != nil || cur.Len() > 0 || n == 0 || n > 4096 { // MAX_FIELDS
		return nil, fmt.Errorf("result of %d columns: %w", n, ErrMalformed)
	}
	res, left := &Result{}, c.cfg.MaxResult
	if res.Columns, err = c.readColumns(n, &left); err != nil {
		return nil, err
	}
	return res, c.readRows(res, &left, each)
}

// readColumns reads n column definitions and their end.
func (c *Client) readColumns(n uint64, left *int) ([]Column, error) {
	if n == 0 {
		return nil, nil
	}
	columns := make([]Column, 0, n)
	for range n {
		p, err := c.readPart(left)
		if err != nil {
			return nil, err
		}
		col, err := ParseColumn(p)
		if err != nil {
			return nil, err
		}
		columns = append(columns, col)
	}
	if c.caps&ClientDeprecateEOF != 0 {
		return columns, nil
	}
	p, err := c.readPart(left)
	if err == nil && !IsEOF(p) {
		err = fmt.Errorf("no EOF after the columns: %w", ErrMalformed)
	}
	return columns, err
}

// readPart reads one packet of a result and subtracts its size from what is left of MaxResult. It
// also counts the memory that each packet takes beyond its bytes.
func (c *Client) readPart(left *int) ([]byte, error) {
	const overhead = 64
	p, err := c.read(*left)
	if tooLarge := (*TooLargeError)(nil); errors.As(err, &tooLarge) {
		return nil, fmt.Errorf("%w: limit is %d bytes", ErrResultTooLarge, c.cfg.MaxResult)
	}
	if err != nil {
		return nil, err
	}
	if *left -= len(p) + overhead; *left < 0 {
		return nil, fmt.Errorf("%w: limit is %d bytes", ErrResultTooLarge, c.cfg.MaxResult)
	}
	return p, nil
}

func (c *Client) readRows(res *Result, left *int, each func([][]byte) error) error {
	for {
		if each != nil {
			*left = int(c.cfg.MaxPacket)
		}
		p, err := c.readPart(left)
		if err != nil {
			return err
		}
		if p[0] == headerEOF && len(p) < MaxPacketPayload && (c.caps&ClientDeprecateEOF != 0 || IsEOF(p)) {
			return c.endRows(res, p)
		}
		*left -= 24 * len(res.Columns)
		row, err := ParseTextRow(append([]byte(nil), p...), len(res.Columns))
		if err != nil {
			return err
		}
		if each == nil {
			res.Rows = append(res.Rows, row)
		} else if err := each(row); err != nil {
			return err
		}
	}
}

func (c *Client) endRows(res *Result, p []byte) (err error) {
	if c.caps&ClientDeprecateEOF != 0 {
		res.OK, err = c.parseOK(p)
		return err
	}
	cur := NewCursor(p[1:])
	res.OK.Warnings = cur.U16()
	res.OK.Status = cur.U16()
	if cur.Err() == nil && res.OK.Status&StatusMoreResults != 0 {
		cur.Fail()
	}
	return cur.Err()
}
