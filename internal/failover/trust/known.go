package trust

import (
	"kingbus/internal/base/textfile"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/archive"
)

// maxCA limits the certificates of one server, because the leader stores them in the archive again and again.
const maxCA = 64 << 10

// Known returns how the managed servers and the source prove who they are. Commands get it from the API or from
// the archive, and verify with a Guard.
func (t *Verifier) Known() (known []archive.Server) {
	f := t.link("")
	add := func(name, address, ownCA string) {
		s, src := archive.Server{Name: name, Address: address}, t.asSource(address, dialer.Target{CA: ownCA}, f)
		if keys, err := t.follow.Keys(address); err == nil && (src.TLS == wire.TLSPinned ||
			src.TLS > wire.TLSPinned && name != "") {
			s.Key, s.NextKey = keys.Key, keys.Next
		}
		switch {
		case ownCA != "":
			s.CA = certificatesIn(ownCA)
		case src.TLS > wire.TLSPinned && (s.Key != "" || address == f.Source.Addr()): // a replica may have no TLS
			s.CA = certificatesIn(src.TLSFiles.CA)
		}
		s.VerifyHost = s.CA != "" && src.TLS == wire.TLSVerifyIdentity
		if a := t.authority(address); s.CA == "" && s.Key != "" && a.CA != "" {
			s.CA, s.VerifyHost = a.CA, true
		}
		known = append(known, s)
	}
	servers, _ := t.servers() // the list of servers reports the error
	for _, s := range servers {
		add(s.Name, s.Address(), s.CA)
	}
	if f.Configured() && t.NameAt(f.Source.Addr()) == "" {
		add("", f.Source.Addr(), "")
	}
	return known
}

// certificatesIn returns only the certificates of a PEM file, which may also have a private key. It returns "" for
// a file that is unreadable or too large.
func certificatesIn(path string) string {
	if path == "" {
		return ""
	}
	text, _ := textfile.ReadPEM(path) // the logins of the node report the error
	if out := wire.EncodeCertificates(wire.ParseCertificates(text)); len(out) <= maxCA {
		return out
	}
	return ""
}
