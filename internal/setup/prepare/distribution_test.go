package prepare

import (
	"strings"
	"testing"
)

func TestPackageWarnings(t *testing.T) {
	for _, c := range []struct {
		host, bound, want string
		packageState
	}{
		{host: "db1", bound: "127.0.0.1", want: "set bind-address = 0.0.0.0"},
		{host: "10.0.0.1", bound: "localhost,::1", want: "set bind-address = 0.0.0.0"},
		{host: "db1", bound: "127.0.0.1,10.0.0.1"},
		{host: "db1", bound: "*"},
		{host: "db1"},
		{host: "127.0.0.1", bound: "127.0.0.1"},
		{packageState: packageState{activated: true}, want: "systemctl disable --now mariadb.socket"},
		{packageState: packageState{upgraded: "10.6.2-MariaDB\x00"}, want: "still those of MariaDB 10.6"},
		{packageState: packageState{upgraded: "10.11.2-MariaDB"}},
	} {
		p := pair()
		s := p.source()
		s.Host, s.Version, s.Variables["bind_address"] = c.host, "10.11.18-MariaDB", c.bound
		s.packaged = c.packageState
		p.warnOfPackage(s)
		if got := strings.Join(p.Warnings, "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
