// Package tablefilter turns the binlog into the stream for an account with table grants. It has no I/O and no
// clock. These are its rules:
//
//   - The account gets rows by table, and definitions by database. The filter drops all other content.
//   - A granted row is never left out silently. Where the stream cannot be exact, the error is a Refusal.
//   - Each transaction stays, possibly empty, so that the client's GTIDs have no gaps.
//   - For a client by position, each event keeps its end and its length. Clients resume at their difference.
//   - The output does not depend on the pieces in which events arrive. Clients count events to resume.
//   - Memory does not depend on the size of rows or transactions.
//
// An Unpacker gives other accounts the events of a compressed transaction in the same way, and drops nothing.
package tablefilter

import (
	"errors"
	"fmt"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// Refusal says why a transaction cannot be filtered, and how the client can go on. Its text follows the name of
// the transaction, and has nothing of its content.
type Refusal string

func (r Refusal) Error() string { return string(r) }

const orSkip = "a new snapshot, or skip the transaction if it has changed no granted table"

// The refusals.
const (
	ErrStatement Refusal = "changes rows in statement format. If it writes only a hidden table without triggers, " +
		"add that to the setting hidden-statement-tables, and connect again. Otherwise, set binlog_format=ROW at " +
		"the source and in its sessions. Then take " + orSkip
	ErrMoved   Refusal = "moves the rows of a hidden table into a granted one. Take a new snapshot"
	ErrUnknown Refusal = "has a statement or an event that is unknown or too long. Take " + orSkip
	ErrPacked  Refusal = "is compressed, so its events have no positions. Request the binlog by GTID, " +
		"or set binlog_transaction_compression=OFF at the source and take a new snapshot"
	ErrNoMap Refusal = "has rows whose table is named before the requested position. " +
		"Start at the beginning of the transaction"
)

// ErrCase means that an event cannot be filtered until the source's lower_case_table_names is known.
var ErrCase = errors.New("a name differs from a table grant only in case")

// Output gets the events that the filter has changed, created or held back. It must not keep the bytes.
type Output interface {
	// Begin gets an event, or its first piece, which has at least the header.
	Begin(head []byte) error
	// More gets each further piece, which is not empty.
	More(piece []byte) error
}

// Config describes a client.
type Config struct {
	Grants Grants
	// Harmless returns the tables whose statements change no other table, as the operator has declared. It may
	// be nil.
	Harmless func() []lexer.TableName
	// ByPosition means that the client resumes at a position, and not by GTID.
	ByPosition bool
	Memory     budget.Hold
	Output     Output
}

// Filter filters the events for one client. After an error, only GTID and Close may be called.
type Filter struct {
	cfg     Config
	server  string // version of the server that wrote the file
	out     writer
	opening opening // between out and cfg.Output

	first []byte // the GTID event of the open transaction; empty if there is none
	alone bool   // that transaction has no BEGIN so far, so one statement ends it
	rows  rowsStatement

	// joined has the beginning of an event that is decided when wanted bytes of it are there. wanted is 0
	// between such events.
	joined []byte
	wanted int

	payload payload
}

// New returns a filter. The caller must call Format before the first event, and Close at the end.
func New(cfg Config) *Filter {
	f := &Filter{cfg: cfg, opening: opening{to: cfg.Output}}
	f.out.to = &f.opening
	return f
}

// Close gives back the memory. It is idempotent.
func (f *Filter) Close() {
	f.payload.close()
	f.cfg.Memory.Release()
}

// Format begins a file. The client gets the format description as it is.
func (f *Filter) Format(d binlog.FormatDescription) {
	f.server, f.out.from, f.out.checksum = d.Server(), d.Checksum, d.Checksum
	f.rows.reset()
	f.opening.drop()
	f.endTransaction()
}

// SetGrants replaces Config.Grants. Call it only between transactions.
func (f *Filter) SetGrants(g Grants) { f.cfg.Grants = g }

// InTransaction reports whether a transaction with a GTID event is open.
func (f *Filter) InTransaction() bool { return len(f.first) > 0 }

// GTID returns the GTID of the open transaction, or zero.
func (f *Filter) GTID() gtid.GTID {
	if g, err := binlog.ParseMariaGTID(f.first, f.out.checksum); err == nil {
		return g.GTID
	}
	g, _ := binlog.ParseGTID(f.first, f.out.checksum)
	return g.GTID
}

func (f *Filter) endTransaction() { f.first, f.alone = f.first[:0], false }

// Event handles the next event. head is the whole event, or at least its first binlog.MaxWhole bytes. If pass
// is true, the caller sends all of the event, after what the Output has got. Otherwise, it calls More with the rest.
func (f *Filter) Event(head []byte) (pass bool, err error) {
	pass, err = f.decide(head)
	switch {
	case err != nil || !pass:
	case f.opening.holds:
		pass, err = false, f.out.events(head)
	default:
		err = f.opening.release()
	}
	f.opening.holds = false
	return pass, err
}

func (f *Filter) decide(head []byte) (pass bool, err error) {
	var h binlog.Header
	if err := h.Parse(head); err != nil {
		return false, err
	}
	if int(h.Length) < binlog.HeaderSize+f.out.from.Size() {
		return false, tooShort(&h)
	}
	switch h.Type {
	case binlog.TypeTableMap:
		return false, f.tableMap(&h, head)
	case binlog.TypeQuery, binlog.TypeMariaQueryCompressed:
		if h.Length > binlog.MaxWhole {
			f.wanted = min(int(h.Length), binlog.MaxWhole+scan.MaxStatement)
			return false, f.more(head)
		}
		return f.query(&h, head)
	case binlog.TypeGTID, binlog.TypeGTIDTagged, binlog.TypeAnonymousGTID, binlog.TypeMariaGTID:
		return true, f.beginTransaction(&h, head)
	case binlog.TypeXID, binlog.TypeXAPrepare, binlog.TypeIncident:
		f.endTransaction()
		return true, f.endStatement()
	case binlog.TypeTransactionPayload:
		return false, f.beginPayload(&h, head)
	case binlog.TypeExecuteLoadQuery:
		return false, ErrStatement
	case binlog.TypeRotate, binlog.TypeStop, binlog.TypePreviousGTIDs, binlog.TypeMariaGTIDList,
		binlog.TypeMariaBinlogCheckpoint, binlog.TypeMariaStartEncryption:
		return true, nil
	case binlog.TypeRowsQuery, binlog.TypeMariaAnnotateRows, binlog.TypeUserVar, binlog.TypeIntvar, binlog.TypeRand,
		binlog.TypeBeginLoadQuery, binlog.TypeAppendBlock, binlog.TypeDeleteFile, binlog.TypeTransactionContext,
		binlog.TypeViewChange:
		return false, nil
	}
	switch {
	case rows.ChangeOf(h.Type) != "":
		return f.rowsEvent(&h, head)
	case h.Flags&binlog.FlagIgnorable == 0:
		return false, ErrUnknown
	}
	return false, nil
}

func tooShort(h *binlog.Header) error {
	return fmt.Errorf("%w: %s of %d bytes", binlog.ErrMalformed, h.Type, h.Length)
}

func (f *Filter) beginTransaction(h *binlog.Header, ev []byte) error {
	f.first, f.alone = append(f.first[:0], ev[:min(len(ev), binlog.MaxWhole)]...), true
	if h.Type == binlog.TypeMariaGTID {
		g, err := binlog.ParseMariaGTID(f.first, f.out.from)
		if err != nil {
			return err
		}
		f.alone = g.Standalone
	}
	if err := f.endStatement(); err != nil {
		return err
	}
	// The dump must see MariaDB's event, because it replaces that for old clients.
	f.opening.holds = h.Type != binlog.TypeMariaGTID && !f.cfg.ByPosition && h.Length <= binlog.MaxWhole
	return f.opening.release()
}

// More handles the next piece of an event.
func (f *Filter) More(piece []byte) error {
	if f.payload.resume != nil {
		return f.payload.feed(piece)
	}
	return f.more(piece)
}

// more is More for any event but a payload.
func (f *Filter) more(piece []byte) error {
	if f.wanted == 0 {
		return f.out.more(piece)
	}
	if f.joined == nil {
		if err := f.reserve(0); err != nil {
			return err
		}
		f.joined = make([]byte, 0, f.wanted)
	}
	n := min(len(piece), f.wanted-len(f.joined))
	if f.joined = append(f.joined, piece[:n]...); len(f.joined) < f.wanted {
		return nil
	}
	err := f.decideJoined()
	f.joined, f.wanted = nil, 0
	if err != nil {
		return err
	}
	return f.out.more(piece[n:])
}

func (f *Filter) decideJoined() error {
	h, _ := binlog.ParseHeader(f.joined) // Event has checked it
	if h.Type == binlog.TypeTableMap {
		return f.tableMap(&h, f.joined)
	}
	pass, err := f.query(&h, f.joined)
	if err != nil || !pass {
		return err
	}
	return f.out.rewrite(f.joined, false)
}

// reserve counts the filter's memory, and some more bytes until the next call.
func (f *Filter) reserve(more int) error {
	return f.cfg.Memory.Set(more + f.wanted + cap(f.opening.events) + f.rows.size() + f.payload.reader.Memory())
}
