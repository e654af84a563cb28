package variable

import (
	"fmt"
	"net"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/mysql/wire"
)

// TLSAuto is the default of source-tls.
const TLSAuto = "auto"

// SourceTLS is TLSAuto, or the name of a wire.TLSMode. The zero value is like TLSAuto.
type SourceTLS string

// Named reports whether the operator has chosen a mode.
func (t SourceTLS) Named() bool { return t != "" && t != TLSAuto }

// Mode returns the mode for the server on a host.
func (t SourceTLS) Mode(host string) wire.TLSMode {
	switch {
	case t.Named():
		mode, _ := wire.ParseTLSMode(string(t)) // the definition has checked it
		return mode
	case IsLoopback(host):
		return wire.TLSPreferred
	}
	return wire.TLSPinned
}

// IsLoopback reports whether a host is this machine, whatever the resolver says.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// plainText returns the variables with which an operator asks for a link or an archive without protection.
func plainText() []Definition {
	modes := []string{TLSAuto, "disabled", "preferred", "required", "pinned", "verify-ca", "verify-identity"}
	return []Definition{
		{
			Name: "kingbus_source_tls", Type: sql.VarEnum, Values: modes,
			Setting: Setting{
				Key: "source-tls", Value: "MODE", Default: TLSAuto, Before: "source-tls-ca",
				Help: "auto, disabled, preferred, required, pinned, verify-ca or verify-identity. Only the last " +
					"three detect a server that impersonates the source. \"pinned\" needs no CA certificate: the " +
					"cluster remembers the public key of the first certificate, and refuses another one until " +
					"`kingbus source change --accept-key` accepts it. \"preferred\" uses TLS if the source supports " +
					"it. \"auto\" is pinned, or preferred on loopback",
				Set: func(v *Values, text string) error {
					if input.Word(text) == TLSAuto {
						v.SourceTLS = TLSAuto
						return nil
					}
					mode, err := wire.ParseTLSMode(text)
					if err != nil {
						return fmt.Errorf("TLS mode %.64q is not one of %s", text, strings.Join(modes, ", "))
					}
					v.SourceTLS = SourceTLS(mode.String())
					return nil
				},
			},
			get: func(v Values) sql.Value { return sql.String(string(v.SourceTLS)) },
			set: func(v *Values, x sql.Value) { v.SourceTLS = SourceTLS(x.Text()) },
		},
		flag(Definition{
			Name: "kingbus_archive_unencrypted",
			Setting: Setting{
				Key: "archive-unencrypted", Default: "false", Before: "archive-compression",
				Help: "allow an archive without a key, in which everybody with access can read all rows. It " +
					"lacks the settings of the cluster, which have passwords",
			},
		}, func(v *Values) *bool { return &v.ArchiveUnencrypted }),
	}
}
