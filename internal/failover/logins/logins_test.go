package logins

import (
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/variable"
)

// TestTokenForOwnSource: a server that only a setting of the cluster names gets no token.
func TestTokenForOwnSource(t *testing.T) {
	own := config.Source{Host: "db1", Port: 3306, PasswordCommand: "echo token"}
	l := &Logins{Settings: &config.Config{Source: own}, TLS: func() variable.SourceTLS { return "" }}
	for _, tc := range []struct {
		setting follow.Setting
		want    string
	}{
		{follow.Setting{}, "token"},
		{follow.Setting{Host: "db1"}, "token"},
		{follow.Setting{Host: "db2"}, ""},
		{follow.Setting{Port: 3307}, ""},
		{follow.Setting{Host: "db2", Password: "other"}, "other"},
	} {
		got, err := l.SourcePassword(t.Context(), &Following{Setting: tc.setting, Source: l.SourceOf(tc.setting)})
		if string(got) != tc.want || (err == nil) != (tc.want != "") {
			t.Errorf("%+v: %q, %v", tc.setting, got, err)
		}
	}
}

// TestDefaultTLS: only loopback or the operator's own word give a link that verifies nothing.
func TestDefaultTLS(t *testing.T) {
	for _, tc := range []struct {
		own     variable.SourceTLS
		setting follow.Setting
		want    wire.TLSMode
	}{
		{"auto", follow.Setting{}, wire.TLSPinned},
		{"auto", follow.Setting{Host: "10.0.0.1"}, wire.TLSPinned},
		{"auto", follow.Setting{Host: "localhost"}, wire.TLSPreferred},
		{"auto", follow.Setting{Host: "::1"}, wire.TLSPreferred},
		{"auto", follow.Setting{SSL: "1"}, wire.TLSPinned},
		{"auto", follow.Setting{SSL: "1", CA: "ca.pem"}, wire.TLSVerifyCA},
		{"auto", follow.Setting{SSL: "0"}, wire.TLSDisabled},
		{"preferred", follow.Setting{}, wire.TLSPreferred},
		{"pinned", follow.Setting{Host: "127.0.0.1"}, wire.TLSPinned},
	} {
		l := &Logins{
			Settings: &config.Config{Source: config.Source{Host: "db1", Port: 3306}},
			TLS:      func() variable.SourceTLS { return tc.own },
		}
		if got := l.SourceOf(tc.setting).TLS; got != tc.want {
			t.Errorf("%+v: the mode is %s", tc, got)
		}
	}
}
