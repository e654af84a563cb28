package binlog

import "encoding/binary"

// AppendFormatDescription appends the event. It sets the Type and Length of h itself, and truncates
// a ServerVersion that is too long.
func AppendFormatDescription(dst []byte, h Header, f FormatDescription) []byte {
	at := len(dst)
	h.Type = TypeFormatDescription
	dst = begin(dst)
	dst = binary.LittleEndian.AppendUint16(dst, f.BinlogVersion)
	var version [serverVersionSize]byte
	copy(version[:], f.ServerVersion)
	dst = append(dst, version[:]...)
	dst = binary.LittleEndian.AppendUint32(dst, f.Created)
	dst = append(dst, HeaderSize)
	dst = append(dst, f.HeaderLengths...)
	if !f.HasChecksum {
		return finish(dst, at, h, ChecksumNone)
	}
	dst = append(dst, byte(f.Checksum))
	return finish(dst, at, h, ChecksumCRC32)
}
