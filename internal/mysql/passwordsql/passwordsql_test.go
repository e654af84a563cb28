package passwordsql

import (
	"context"
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// validating is a server with a validation plugin.
type validating struct{}

func (validating) Query(context.Context, string) (*wire.Result, error) {
	return &wire.Result{Columns: []wire.Column{{Name: "1"}}, Rows: [][][]byte{{[]byte("1")}}}, nil
}

func TestClauses(t *testing.T) {
	const (
		maria, strict, galera = "11.8.2-MariaDB", "strict_password_validation=ON ", "wsrep_on=ON "
		rds                   = "basedir=/rdsdbbin/mariadb "
		hash                  = "'*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19'"
	)
	for _, c := range []struct{ version, variables, plugin, want string }{
		{"8.4.0", rds, "", "IDENTIFIED BY 'password'"},
		{"5.5.62", "", "", "IDENTIFIED BY PASSWORD " + hash},
		{maria, "", "", "IDENTIFIED BY PASSWORD " + hash},
		{maria, galera, "", "IDENTIFIED BY PASSWORD " + hash},
		{maria, strict, "", "unlogged IDENTIFIED BY 'password'"},
		{maria, strict + galera, "", "refused"},
		{maria, strict + rds, "", "refused"},
		{maria, galera, wire.PluginNative, "mysql_native_password USING " + hash},
		{maria, strict + rds, wire.PluginNative, "refused"},
		{maria, "", "parsec", "unlogged parsec USING PASSWORD('password')"},
		{maria, galera, "parsec", "refused"},
	} {
		st := instance.State{Version: c.version, Variables: map[string]string{}}
		for pair := range strings.FieldsSeq(c.variables) {
			name, value, _ := strings.Cut(pair, "=")
			st.Variables[name] = value
		}
		s, err := Read(t.Context(), validating{}, st)
		if err != nil {
			t.Fatal(err)
		}
		clause, err := s.Identified("password")
		if c.plugin != "" {
			clause, err = s.Using(c.plugin, "password")
		}
		got := clause.SQL
		if err != nil {
			got += "refused"
		} else if clause.Unlogged {
			got = "unlogged " + got
		}
		if got != c.want {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}
