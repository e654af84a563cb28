package mysqlctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// maxErrant limits how many bytes of errant transactions are read. Transactions that change no data
// are short.
const maxErrant = 1 << 20

// Harmless returns nil if the transactions change no data: even a read-only server writes statements
// such as FLUSH PRIVILEGES to its binlog, with a GTID of its own. They must still be in the binlog,
// because kingbus reads them there after it has followed the server.
func (c Conn) Harmless(ctx context.Context, errant gtid.Set) error {
	other, err := c.again(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = other.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = other.Close() })
	defer stop()
	file := &limitedBuffer{}
	if err := other.CopyTransactions(ctx, errant, file); err != nil {
		return err
	}
	return changesNothing(file.Bytes())
}

// limitedBuffer holds at most maxErrant bytes.
type limitedBuffer struct{ bytes.Buffer }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.Len()+len(p) > maxErrant {
		return 0, errors.New("they are too large to be checked")
	}
	return b.Buffer.Write(p)
}

// noChange matches statements that change no data. They may begin with comments.
var noChange = regexp.MustCompile(`(?is)^(\s|/\*[^!+].*?\*/)*(FLUSH|ANALYZE|OPTIMIZE|REPAIR)\s|^(BEGIN|COMMIT)$`)

// statementKind matches the keywords with which a statement begins. It matches no names or values.
var statementKind = regexp.MustCompile(`(?is)^(?:\s|/\*[^!+].*?\*/)*(` +
	`(?:ALTER|CREATE|DROP|RENAME)(?:\s+(?:DATABASE|EVENT|FUNCTION|INDEX|PROCEDURE|ROLE|TABLE|TRIGGER|USER|VIEW))?|` +
	`XA(?:\s+(?:START|END|PREPARE|COMMIT|ROLLBACK))?|DELETE|GRANT|INSERT|REPLACE|REVOKE|SET|TRUNCATE|UPDATE)\b`)

// describeStatement describes a statement without its text, which may contain data or a password.
func describeStatement(text []byte) string {
	m := statementKind.FindSubmatch(text)
	if m == nil {
		return "a statement that may change data"
	}
	return "a statement of the type " + strings.Join(strings.Fields(strings.ToUpper(string(m[1]))), " ")
}

// changesNothing returns an error that names the first change of data in a binlog file. The error
// contains no data, because clients with the read-only token see it.
func changesNothing(file []byte) error {
	var checksum binlog.Checksum
	for b := file[min(len(file), binlog.MagicSize):]; len(b) > 0; {
		h, err := binlog.ParseHeader(b)
		if err != nil || int(h.Length) > len(b) || h.Length < binlog.HeaderSize {
			return errors.Join(err, fmt.Errorf("%w: an incomplete event", binlog.ErrMalformed))
		}
		event := b[:h.Length]
		b = b[h.Length:]
		switch h.Type {
		case binlog.TypeFormatDescription:
			format, err := binlog.ParseFormatDescription(event)
			if err != nil {
				return err
			}
			checksum = format.Checksum
		case binlog.TypePreviousGTIDs, binlog.TypeGTID, binlog.TypeGTIDTagged, binlog.TypeMariaGTID,
			binlog.TypeMariaGTIDList:
		case binlog.TypeQuery:
			q, err := binlog.ParseQuery(event, checksum)
			if err != nil {
				return err
			}
			if !noChange.Match(q.Text) {
				return fmt.Errorf("they contain %s; `kingbus server surplus` saves them", describeStatement(q.Text))
			}
		default:
			return fmt.Errorf("they contain an event of the type %s", h.Type)
		}
	}
	return nil
}
