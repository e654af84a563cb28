package mysqlctl

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/scan"
)

// Contents is what a binlog file with errant transactions shows about them.
type Contents struct {
	// RepeatsSession means that one session has written two of them. Its client then got a confirmation for the first
	// one. MariaDB before 11.5 does not show the session.
	RepeatsSession bool
	// Statement describes the first change that is not logged as rows, or is nil.
	Statement error

	// Size is that of the file in bytes.
	Size int

	sessions map[uint32]bool
	server   string // its version
	// begins means that the next statement is the first one of a MySQL transaction.
	begins bool
}

// ReadContents reads the output of Client.CopyTransactions. Its memory does not grow with the transactions.
func ReadContents(file io.Reader) (Contents, error) {
	c := Contents{Size: binlog.MagicSize, sessions: map[uint32]bool{}}
	in := bufio.NewReaderSize(file, binlog.MaxWhole)
	var checksum binlog.Checksum
	_, err := in.Discard(binlog.MagicSize)
	for err == nil {
		if _, end := in.Peek(1); end == io.EOF { // a wrapped EOF is that of a connection
			return c, nil
		}
		err = c.next(in, &checksum)
	}
	return c, fmt.Errorf("read the errant transactions: %w", err)
}

func (c *Contents) next(in *bufio.Reader, checksum *binlog.Checksum) error {
	head, err := in.Peek(binlog.HeaderSize)
	if err != nil {
		return err
	}
	h, err := binlog.ParseHeader(head)
	if err != nil || h.Length < binlog.HeaderSize {
		return cmp.Or(err, io.ErrUnexpectedEOF)
	}
	if head, err = in.Peek(min(int(h.Length), binlog.MaxWhole)); err != nil {
		return err
	}
	c.Size += int(h.Length)
	event := &io.LimitedReader{R: in, N: int64(h.Length)}
	switch h.Type {
	case binlog.TypeFormatDescription:
		format, bad := binlog.ParseFormatDescription(head)
		*checksum, c.server, err = format.Checksum, format.ServerVersion, bad
	case binlog.TypeTransactionPayload:
		err = c.addPayload(event, *checksum)
	default:
		c.add(head, *checksum)
	}
	if err == nil {
		_, err = in.Discard(int(event.N))
	}
	return err
}

func (c *Contents) addPayload(event io.Reader, checksum binlog.Checksum) error {
	var payload binlog.PayloadReader
	defer payload.Close()
	if err := payload.Reset(event, checksum); err != nil {
		return err
	}
	for {
		head, err := payload.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		c.add(head, binlog.ChecksumNone)
	}
}

// add takes an event, or its first binlog.MaxWhole bytes.
func (c *Contents) add(head []byte, checksum binlog.Checksum) {
	var session uint32
	switch h, _ := binlog.ParseHeader(head); h.Type { // the callers have checked it
	case binlog.TypeGTID, binlog.TypeGTIDTagged:
		c.begins = true
	case binlog.TypeMariaGTID:
		session = binlog.MariaConnection(head, checksum)
	case binlog.TypeIncident, binlog.TypeExecuteLoadQuery:
		c.Statement = cmp.Or(c.Statement, fmt.Errorf("an event of the type %s", h.Type))
	case binlog.TypeQuery, binlog.TypeMariaQueryCompressed:
		q, err := binlog.ParseStatement(head, checksum)
		text := string(q.Text) // the server itself writes the texts below
		if c.begins || text == "BEGIN" {
			session, c.begins = q.Thread, false
		}
		switch {
		case err != nil || len(text) < q.TextLength:
			c.Statement = cmp.Or(c.Statement, errors.New("a statement that cannot be examined"))
		case text != "BEGIN" && text != "COMMIT" && !strings.HasPrefix(text, "SAVEPOINT "):
			c.Statement = cmp.Or(c.Statement, CheckHarmless(new(scan.StatementOf(&q, c.server))))
		}
	}
	c.RepeatsSession = c.RepeatsSession || session != 0 && c.sessions[session]
	c.sessions[session] = true
}
