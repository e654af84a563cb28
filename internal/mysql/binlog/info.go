package binlog

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/lexer"
)

// Info returns the last column of SHOW BINLOG EVENTS for an event (Log_event::pack_info in
// sql/log_event.cc). head is the whole event, or at least its first MaxWhole bytes if it is longer.
// Then the text may be truncated. The text is empty if Info does not understand the event.
func Info(head []byte, c Checksum) string {
	h, err := ParseHeader(head)
	if err != nil || fits(&h, head) != nil {
		return ""
	}
	if text, ok, err := parsedInfo(h, head, c); err != nil {
		return ""
	} else if ok {
		return text
	}
	end := min(len(head), int(h.Length)-c.Size())
	if end < HeaderSize {
		return ""
	}
	r := Reader{Rest: head[HeaderSize:end]}
	text := r.info(h, c)
	if r.Bad {
		return ""
	}
	return text
}

// parsedInfo is Info for events that have a parser. ok is false for all others.
func parsedInfo(h Header, head []byte, c Checksum) (text string, ok bool, err error) {
	switch h.Type {
	case TypeFormatDescription:
		f, err := ParseFormatDescription(head)
		return fmt.Sprintf("Server ver: %s, Binlog ver: %d", f.ServerVersion, f.BinlogVersion), true, err
	case TypePreviousGTIDs:
		set, err := ParsePreviousGTIDs(head, c)
		return set.String(), true, err
	case TypeGTID, TypeAnonymousGTID, TypeGTIDTagged:
		g, err := ParseGTID(head, c)
		next := g.GTID.String()
		if g.GTID.IsZero() {
			next = "ANONYMOUS"
		}
		return "SET @@SESSION.GTID_NEXT= '" + next + "'", true, err
	case TypeRotate:
		to, err := ParseRotate(head, c)
		return to.Name + ";pos=" + strconv.FormatUint(to.Position, 10), true, err
	case TypeQuery:
		q, err := ParseQuery(head, c)
		return queryInfo(h, q.Schema, q.Text) + xidInfo(q.StatusVars), true, err
	case TypeXID:
		xid, err := ParseXID(head, c)
		return "COMMIT /* xid=" + strconv.FormatUint(xid, 10) + " */", true, err
	case TypeXAPrepare:
		x, err := ParseXAPrepare(head, c)
		if x.OnePhase {
			return "XA COMMIT " + xidText(x.Format, x.GTRID, x.BQUAL) + " ONE PHASE", true, err
		}
		return "XA PREPARE " + xidText(x.Format, x.GTRID, x.BQUAL), true, err
	case TypeIncident:
		i, err := ParseIncident(head, c)
		name := "NOTHING"
		if i.Number == 1 {
			name = "LOST_EVENTS"
		}
		text = fmt.Sprintf("#%d (%s)", i.Number, name)
		if i.Text != "" {
			text += ": " + i.Text
		}
		return text, true, err
	case TypeTransactionPayload:
		p, err := ParsePayloadHeader(head, c)
		if p.Compression == 0 {
			return fmt.Sprintf("compression='ZSTD', decompressed_size=%d bytes", p.Uncompressed), true, err
		}
		return "compression='NONE'", true, err
	}
	return "", false, nil
}

// info is Info for events without a parser. It reads the body, and sets r.Bad if the body is
// malformed.
func (r *Reader) info(h Header, c Checksum) string {
	switch h.Type {
	case TypeExecuteLoadQuery:
		return r.loadQueryInfo(h)
	case TypeMariaQueryCompressed:
		return r.compressedInfo(h)
	case TypeIntvar:
		name := "INSERT_ID="
		if r.Uint(1) == 1 {
			name = "LAST_INSERT_ID="
		}
		return name + strconv.FormatUint(r.Uint(8), 10)
	case TypeRand:
		return fmt.Sprintf("rand_seed1=%d,rand_seed2=%d", r.Uint(8), r.Uint(8))
	case TypeUserVar:
		return r.userVarInfo()
	case TypeTableMap:
		id, _, schema := r.Uint(tableIDSize), r.Uint(2), string(r.Bytes(r.Uint(1)))
		r.Uint(1)
		return fmt.Sprintf("table_id: %d (%s.%s)", id, schema, r.Bytes(r.Uint(1)))
	case TypeWriteRowsV1, TypeUpdateRowsV1, TypeDeleteRowsV1,
		TypeWriteRows, TypeUpdateRows, TypeDeleteRows, TypePartialUpdateRows,
		TypeMariaWriteRowsCompressedV1, TypeMariaUpdateRowsCompressedV1, TypeMariaDeleteRowsCompressedV1,
		TypeMariaWriteRowsCompressed, TypeMariaUpdateRowsCompressed, TypeMariaDeleteRowsCompressed:
		return rowsInfo(r.Uint(tableIDSize), uint16(r.Uint(2)))
	case TypeRowsQuery:
		r.Uint(1) // the event has only the length modulo 256, which is useless
		return "# " + string(r.Rest)
	case TypeBeginLoadQuery, TypeAppendBlock:
		id := r.Uint(4)
		return fmt.Sprintf(";file_id=%d;block_len=%d", id, int(h.Length)-HeaderSize-4-c.Size())
	case TypeDeleteFile:
		return fmt.Sprintf(";file_id=%d", r.Uint(4))
	case TypeMariaGTID:
		return r.mariaGTIDInfo(h)
	case TypeMariaGTIDList:
		return r.mariaGTIDListInfo()
	case TypeMariaBinlogCheckpoint:
		return string(r.Bytes(r.Uint(4)))
	case TypeMariaAnnotateRows:
		return string(r.Rest)
	}
	return ""
}

// queryInfo returns a statement. If the replica must run a USE before it, the text begins with that
// USE.
func queryInfo(h Header, schema, text []byte) string {
	if len(schema) > 0 && h.Flags&FlagSuppressUse == 0 {
		return "use " + lexer.QuoteName(string(schema)) + "; " + string(text)
	}
	return string(text)
}

// statusVarSizes has the sizes of the status variables of a QUERY event, by their codes
// (sql/log_event.h, and Query_event in libs/mysql/binlog/event/statement_events.h). -1 means a
// variable size.
var statusVarSizes = [...]int{4, 8, -1, 4, 6, -1, -1, 2, 2, 8, 4, -1, -1, 3, 8, 8, 1, 8, 2, 1, 1}

// xidInfo returns the text that is added for a DDL statement that InnoDB runs as a transaction.
func xidInfo(vars []byte) string {
	const catalog, timeZone, catalogNZ, invoker, databases, ddlXID = 2, 5, 6, 11, 12, 17
	r := Reader{Rest: vars}
	for len(r.Rest) > 0 && !r.Bad {
		switch code := r.Uint(1); {
		case code == ddlXID:
			return " /* xid=" + strconv.FormatUint(r.Uint(8), 10) + " */"
		case code == catalog:
			r.Bytes(r.Uint(1) + 1)
		case code == timeZone, code == catalogNZ:
			r.Bytes(r.Uint(1))
		case code == invoker:
			r.Bytes(r.Uint(1))
			r.Bytes(r.Uint(1))
		case code == databases:
			n := r.Uint(1)
			for ; n > 0 && n < 254; n-- { // 254 means that there were too many to list
				end := bytes.IndexByte(r.Rest, 0)
				r.Bytes(uint64(end + 1))
				r.Bad = r.Bad || end < 0
			}
		case code < uint64(len(statusVarSizes)):
			r.Bytes(uint64(statusVarSizes[code]))
		default:
			return ""
		}
	}
	return ""
}

// loadQueryInfo reads an EXECUTE_LOAD_QUERY. It is a QUERY event with these fields after the fixed
// part: u32 id of the file, u32 and u32 start and end of its name in the statement, u8 handling of
// duplicates.
func (r *Reader) loadQueryInfo(h Header) string {
	r.Bytes(8)
	schema := r.Uint(1)
	r.Bytes(2)
	status := r.Uint(2)
	file := r.Uint(4)
	r.Bytes(4 + 4 + 1)
	r.Bytes(status)
	name := r.Bytes(schema)
	r.Bytes(1)
	return queryInfo(h, name, r.Rest) + " ;file_id=" + strconv.FormatUint(file, 10)
}

// maxInflated is how many bytes compressedInfo decompresses of the statement in a QUERY_COMPRESSED
// event.
const maxInflated = 1 << 20

// compressedInfo reads a QUERY_COMPRESSED event of MariaDB. It is a QUERY event with a compressed
// statement (binlog_buf_compress in MariaDB's sql/log_event.cc): a byte whose low 3 bits are the
// size of a length, that length with the high byte first, and the statement, compressed with zlib.
func (r *Reader) compressedInfo(h Header) string {
	r.Bytes(8)
	schema := r.Uint(1)
	r.Bytes(2)
	status := r.Uint(2)
	r.Bytes(status)
	name := r.Bytes(schema)
	r.Bytes(1)
	r.Bytes(r.Uint(1) & 7)
	if r.Bad {
		return ""
	}
	z, err := zlib.NewReader(bytes.NewReader(r.Rest))
	if err != nil {
		r.Bad = true
		return ""
	}
	text, err := io.ReadAll(io.LimitReader(z, maxInflated))
	r.Bad = err != nil
	return queryInfo(h, name, text)
}

func xidText(format uint32, gtrid, bqual []byte) string {
	return fmt.Sprintf("X'%x',X'%x',%d", gtrid, bqual, format)
}

// rowsInfo returns the table id and the names of the flags of a rows event.
func rowsInfo(table uint64, flags uint16) string {
	text := "table_id: " + strconv.FormatUint(table, 10)
	if flags == 0 {
		return text
	}
	names := []string{
		"STMT_END_F", "NO_FOREIGN_KEY_CHECKS_F", "RELAXED_UNIQUE_CHECKS_F", "COMPLETE_ROWS_F", "USE_SQL_FOREIGN_KEY_F",
	}
	var set []string
	for i, name := range names {
		if flags&(1<<i) != 0 {
			set = append(set, name)
		}
	}
	return text + " flags: " + strings.Join(set, " ")
}

// userVarInfo reads a USER_VAR event: u32 length of the name, the name, u8 whether it is NULL. If
// it is not: u8 type, u32 collation, u32 length of the value, the value, u8 flags.
func (r *Reader) userVarInfo() string {
	const text, double, whole, decimal, unsigned = 0, 1, 2, 4, 1
	name := "@" + lexer.QuoteName(string(r.Bytes(r.Uint(4)))) + "="
	if r.Uint(1) != 0 {
		return name + "NULL"
	}
	kind, collation := r.Uint(1), r.Uint(4)
	value := r.Bytes(r.Uint(4))
	var flags uint64
	if len(r.Rest) > 0 {
		flags = r.Uint(1)
	}
	switch {
	case kind == whole && len(value) == 8 && flags&unsigned != 0:
		return name + strconv.FormatUint(binary.LittleEndian.Uint64(value), 10)
	case kind == whole && len(value) == 8:
		return name + strconv.FormatInt(int64(binary.LittleEndian.Uint64(value)), 10)
	case kind == double && len(value) == 8:
		return name + strconv.FormatFloat(math.Float64frombits(binary.LittleEndian.Uint64(value)), 'g', 14, 64)
	case kind == text:
		charset, known := collations[collation]
		if !known {
			return name + "???"
		}
		return fmt.Sprintf("%s_%s 0x%X COLLATE %s", name, charset.charset, value, charset.name)
	case kind == decimal && len(value) > 2:
		return name + decimalText(value)
	}
	r.Bad = true
	return ""
}

// collations has the collations that clients use, by their ids.
var collations = map[uint64]struct{ charset, name string }{
	8:   {"latin1", "latin1_swedish_ci"},
	11:  {"ascii", "ascii_general_ci"},
	33:  {"utf8mb3", "utf8mb3_general_ci"},
	45:  {"utf8mb4", "utf8mb4_general_ci"},
	46:  {"utf8mb4", "utf8mb4_bin"},
	47:  {"latin1", "latin1_bin"},
	63:  {"binary", "binary"},
	83:  {"utf8mb3", "utf8mb3_bin"},
	192: {"utf8mb3", "utf8mb3_unicode_ci"},
	224: {"utf8mb4", "utf8mb4_unicode_ci"},
	255: {"utf8mb4", "utf8mb4_0900_ai_ci"},
}

// decimalText returns the text of a DECIMAL after its precision and its scale, with a byte for each.
func decimalText(b []byte) string {
	r := Reader{Rest: b}
	precision, scale := int(r.Uint(1)), int(r.Uint(1))
	text := r.Decimal(precision, scale)
	if !r.Bad && len(r.Rest) == 0 {
		return text
	}
	return "???"
}

// mariaGTIDInfo reads a GTID event of MariaDB. After the fields that ParseMariaGTID describes come:
//
//	u64 commit id, if flags2 has 2
//	u32 format, u8 and u8 lengths of gtrid and bqual, gtrid, bqual, if flags2 has 64 or 128: XA
//	u8  more flags, optional
//	u8  engines, if the additional flags have 1
//	u64 number of the GTID at the start of the ALTER, if they have 4 or 8
func (r *Reader) mariaGTIDInfo(h Header) string {
	const commitID, prepared, completed = 2, 64, 128
	const engines, startAlter, commitAlter, rollbackAlter = 1, 2, 4, 8
	seq := r.Uint(8)
	id := fmt.Sprintf("%d-%d-%d", r.Uint(4), h.ServerID, seq)
	flags := r.Uint(1)
	end := ""
	if flags&commitID != 0 {
		end = " cid=" + strconv.FormatUint(r.Uint(8), 10)
	}
	begin := "BEGIN GTID "
	if flags&mariaStandalone != 0 {
		begin = "GTID "
	}
	if flags&(prepared|completed) != 0 {
		format, n, m := uint32(r.Uint(4)), r.Uint(1), r.Uint(1)
		xid := xidText(format, r.Bytes(n), r.Bytes(m))
		if flags&prepared != 0 {
			begin = "XA START " + xid + " GTID "
		}
	}
	if len(r.Rest) > 0 {
		more := r.Uint(1)
		if more&engines != 0 {
			r.Uint(1)
		}
		switch {
		case more&startAlter != 0:
			end += " START ALTER"
		case more&commitAlter != 0:
			end += " COMMIT ALTER id=" + strconv.FormatUint(r.Uint(8), 10)
		case more&rollbackAlter != 0:
			end += " ROLLBACK ALTER id=" + strconv.FormatUint(r.Uint(8), 10)
		}
	}
	return begin + id + end
}

// mariaGTIDListInfo reads a GTID_LIST event of MariaDB. The server prints it by domain and sequence.
func (r *Reader) mariaGTIDListInfo() string {
	var list [][3]uint64
	for n := r.Uint(4) & gtidListCount; n > 0 && !r.Bad; n-- {
		list = append(list, [3]uint64{r.Uint(4), r.Uint(4), r.Uint(8)})
	}
	slices.SortStableFunc(list, func(a, b [3]uint64) int {
		return cmp.Or(cmp.Compare(a[0], b[0]), cmp.Compare(a[2], b[2]))
	})
	texts := make([]string, len(list))
	for i, g := range list {
		texts[i] = fmt.Sprintf("%d-%d-%d", g[0], g[1], g[2])
	}
	return "[" + strings.Join(texts, ",") + "]"
}
