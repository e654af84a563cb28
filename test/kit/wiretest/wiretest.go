// Package wiretest has the parts of the client/server protocol that only fake servers and clients need.
package wiretest

import "kingbus/internal/mysql/wire"

// IsError reports whether a payload is an error packet. wire.ParseError decodes it.
func IsError(p []byte) bool { return len(p) > 0 && p[0] == 0xff }

// StringColumn returns a text column (utf8mb4) of up to length characters.
func StringColumn(name string, length uint32) wire.Column {
	return wire.Column{
		Name: name, Charset: wire.CollationUTF8MB4, Length: 4 * length, Type: wire.TypeVarString, Decimals: 31,
	}
}
