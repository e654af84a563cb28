package binlogtest

import (
	"encoding/binary"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// Maria makes the files of a MariaDB server. The zero value has no checksums.
type Maria struct {
	Writer
	State gtid.Set // gtid_binlog_state
}

// MariaVersion is the version in the format descriptions.
const MariaVersion = "11.8.3-MariaDB-log"

// Begin appends what a file begins with behind the magic: FORMAT_DESCRIPTION, GTID_LIST,
// BINLOG_CHECKPOINT.
func (w *Maria) Begin(dst []byte, name string) []byte {
	at := len(dst)
	lengths := make([]byte, 171)
	copy(lengths, headerLengths)
	h := w.header(binlog.TypeFormatDescription, 0)
	h.LogPos = binlog.MagicSize + 19 + 2 + 50 + 4 + 1 + uint32(len(lengths)) + 1 + 4
	dst = AppendFormatDescription(dst, h, binlog.FormatDescription{
		BinlogVersion: 4, ServerVersion: MariaVersion, Created: w.Created, HeaderLengths: lengths,
		HasChecksum: true, Checksum: w.Checksum,
	})
	w.Pos = binlog.MagicSize + uint64(len(dst)-at)
	list := binlog.AppendGTIDList(nil, binlog.Header{}, w.State.BinlogState(), false, binlog.ChecksumNone)
	dst = w.event(dst, binlog.TypeMariaGTIDList, 0, list[binlog.HeaderSize:])
	return w.event(dst, binlog.TypeMariaBinlogCheckpoint, 0,
		append(binary.LittleEndian.AppendUint32(nil, uint32(len(name))), name...))
}

// Transaction appends a transaction: GTID, which is also BEGIN, TABLE_MAP, one rows event of size bytes,
// XID. Like MariaDB 11.8, it writes no position into the events in the middle.
func (w *Maria) Transaction(dst []byte, g gtid.GTID, size int) []byte {
	dst = w.gtid(dst, g, 0)
	inner := len(dst)
	dst = w.event(dst, binlog.TypeTableMap, 0, make([]byte, 20))
	rows := make([]byte, max(size, 10))
	rows[6] = 1 // STMT_END
	for i := 10; i < len(rows); i++ {
		rows[i] = byte(i*31 + int(g.GNO))
	}
	dst = w.event(dst, binlog.TypeWriteRowsV1, 0, rows)
	for at := inner; at < len(dst); {
		h, _ := binlog.ParseHeader(dst[at:])
		ev := dst[at : at+int(h.Length)]
		h.LogPos = 0
		h.Put(ev)
		if w.Checksum == binlog.ChecksumCRC32 {
			binlog.UpdateChecksum(ev)
		}
		at += int(h.Length)
	}
	return w.event(dst, binlog.TypeXID, 0, binary.LittleEndian.AppendUint64(nil, uint64(g.GNO)))
}

// Statement appends a transaction that is one statement, such as DDL.
func (w *Maria) Statement(dst []byte, g gtid.GTID, text string) []byte {
	return w.query(w.gtid(dst, g, 1), text)
}

// Incident appends an INCIDENT, which has no GTID.
func (w *Maria) Incident(dst []byte) []byte {
	return w.event(dst, binlog.TypeIncident, 0, []byte("\x01\x00\x04lost"))
}

// gtid appends a GTID event with the given flags.
func (w *Maria) gtid(dst []byte, g gtid.GTID, flags byte) []byte {
	w.State.Add(g)
	domain, server, _ := g.SID.Maria()
	body := binary.LittleEndian.AppendUint64(nil, uint64(g.GNO))
	body = binary.LittleEndian.AppendUint32(body, domain)
	body = append(body, flags, 0, 0, 0, 0, 0, 0)
	own := w.ServerID
	w.ServerID = server
	dst = w.event(dst, binlog.TypeMariaGTID, 0, body)
	w.ServerID = own
	return dst
}
