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
	l := &Logins{Settings: &config.Config{Source: own}, TLS: func() (variable.SourceTLS, bool) { return "", false }}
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

// TestDefaultTLS: only loopback, a permission or the operator's own word give a link that verifies nothing.
func TestDefaultTLS(t *testing.T) {
	for _, tc := range []struct {
		own             variable.SourceTLS
		setting         follow.Setting
		want, permitted wire.TLSMode
	}{
		{"auto", follow.Setting{}, wire.TLSPinned, wire.TLSPreferred},
		{"auto", follow.Setting{Host: "10.0.0.1"}, wire.TLSPinned, wire.TLSPreferred},
		{"auto", follow.Setting{Host: "localhost"}, wire.TLSPreferred, wire.TLSPreferred},
		{"auto", follow.Setting{Host: "::1"}, wire.TLSPreferred, wire.TLSPreferred},
		{"auto", follow.Setting{SSL: "1"}, wire.TLSPinned, wire.TLSRequired},
		{"auto", follow.Setting{SSL: "1", CA: "ca.pem"}, wire.TLSVerifyCA, wire.TLSVerifyCA},
		{"auto", follow.Setting{SSL: "0"}, wire.TLSDisabled, wire.TLSDisabled},
		{"preferred", follow.Setting{}, wire.TLSPreferred, wire.TLSPreferred},
		{"pinned", follow.Setting{Host: "127.0.0.1"}, wire.TLSPinned, wire.TLSPinned},
	} {
		for permitted, want := range map[bool]wire.TLSMode{false: tc.want, true: tc.permitted} {
			l := &Logins{
				Settings: &config.Config{Source: config.Source{Host: "db1", Port: 3306}},
				TLS:      func() (variable.SourceTLS, bool) { return tc.own, permitted },
			}
			src := l.SourceOf(tc.setting)
			if needs := l.NeedsPermission(tc.setting, src.Host); src.TLS != want || needs != (tc.want != tc.permitted) {
				t.Errorf("%+v, permitted %v: the mode is %s, and needs a permission: %v", tc, permitted, src.TLS, needs)
			}
		}
	}
}
