package zones

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Resolve answers DNS queries until the socket is closed. lookUp returns the IPv4 address of a name, or the zero
// value for an unknown name.
func Resolve(socket net.PacketConn, lookUp func(name string) netip.Addr) {
	query := make([]byte, 512)
	for {
		n, client, err := socket.ReadFrom(query)
		if err != nil {
			return
		}
		if response := respond(query[:n], lookUp); response != nil {
			_, _ = socket.WriteTo(response, client) // a network may lose a packet
		}
	}
}

// respond returns the response to the first question, or nil for a truncated query. RFC 1035, section 4.1, defines
// the messages.
func respond(query []byte, lookUp func(string) netip.Addr) []byte {
	const header, codeAt, answersAt, unknownName = 12, 3, 7, 3
	var labels []string
	at := header
	for at < len(query) && query[at] != 0 {
		end := min(len(query), at+1+int(query[at]))
		labels, at = append(labels, string(query[at+1:end])), end
	}
	if at+5 > len(query) {
		return nil
	}
	response := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[header:at+5])
	address, typeA := lookUp(strings.Join(labels, ".")), []byte{0, 1, 0, 1}
	switch {
	case !address.IsValid():
		response[codeAt] |= unknownName
	case bytes.HasSuffix(response, typeA):
		response[answersAt] = 1
		sameName, oneSecond := []byte{0xc0, header}, []byte{0, 0, 0, 1}
		response = slices.Concat(response, sameName, typeA, oneSecond, []byte{0, 4}, address.AsSlice())
	}
	return response
}
