package binlogtest

import (
	"encoding/binary"

	"kingbus/internal/mysql/binlog"
)

// AppendFormatDescription appends the event. It sets the Type and Length of h itself.
func AppendFormatDescription(dst []byte, h binlog.Header, f binlog.FormatDescription) []byte {
	var version [50]byte
	copy(version[:], f.ServerVersion)
	event := binary.LittleEndian.AppendUint16(make([]byte, binlog.HeaderSize), f.BinlogVersion)
	event = binary.LittleEndian.AppendUint32(append(event, version[:]...), f.Created)
	event = append(append(event, binlog.HeaderSize), f.HeaderLengths...)
	if f.HasChecksum {
		event = append(event, byte(f.Checksum), 0, 0, 0, 0)
	}
	h.Type, h.Length = binlog.TypeFormatDescription, uint32(len(event))
	h.Put(event)
	if f.HasChecksum {
		binlog.UpdateChecksum(event)
	}
	return append(dst, event...)
}
