package rig

import (
	"context"
	"encoding/binary"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	mysql "kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// LoginAs connects to a node's MySQL port.
func (p *Process) LoginAs(ctx context.Context, user, secret string) (*mysql.Client, error) {
	return mysql.Dial(ctx, mysql.ClientConfig{
		Address:      fmt.Sprintf("127.0.0.1:%d", p.MySQLPort),
		User:         user,
		Password:     []byte(secret),
		TLSMode:      mysql.TLSRequired,
		ReadTimeout:  time.Minute,
		WriteTimeout: time.Minute,
	})
}

// OpsUser is an administrator on kingbus, source and replica. LegacyUser is an administrator on
// kingbus, for clients without caching_sha2_password. Both have the test's password.
const (
	OpsUser    = "ops"
	LegacyUser = "legacy"
)

// Tool returns a command that runs a client program of a server against a port of this machine.
func Tool(server *mysqltest.Server, port int, name string, args ...string) *exec.Cmd {
	user, tls := OpsUser, "--ssl-mode=REQUIRED"
	if server.Flavour.MariaDB() {
		user, tls = LegacyUser, "--skip-ssl-verify-server-cert"
	}
	cmd := server.Tool(
		context.Background(),
		name,
		append([]string{"--host=127.0.0.1", fmt.Sprintf("--port=%d", port), "--user=" + user, tls}, args...)...)
	cmd.Env = append(cmd.Environ(), "MYSQL_PWD="+Password)
	return cmd
}

// Wants checks that an output contains all of some texts, in their order.
func Wants(t *testing.T, out string, texts ...string) {
	t.Helper()
	rest := out
	for _, text := range texts {
		at := strings.Index(rest, text)
		if at < 0 {
			t.Errorf("%q is missing or in the wrong place in\n%s", text, out)
			return
		}
		rest = rest[at+len(text):]
	}
}

// LogIn connects to a node with the account of replicas.
func LogIn(ctx context.Context, addr string) (*mysql.Client, error) {
	return mysql.Dial(
		ctx,
		mysql.ClientConfig{
			Address:        addr,
			User:           "replica",
			Password:       []byte(Password),
			TLSMode:        mysql.TLSRequired,
			ConnectTimeout: wait.Limit(),
			ReadTimeout:    wait.Limit(),
		},
	)
}

// SlowReaders request the binlog from a file on, and read nothing of it.
func SlowReaders(t *testing.T, addr, file string, n int) {
	t.Helper()
	for i := range n {
		c, err := LogIn(context.Background(), addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Exec(
			context.Background(), "SET @source_binlog_checksum = @@global.binlog_checksum",
		); err != nil {
			t.Fatal(err)
		}
		p := binary.LittleEndian.AppendUint32([]byte{mysql.ComBinlogDump}, 4)
		p = binary.LittleEndian.AppendUint16(p, 0)
		p = binary.LittleEndian.AppendUint32(p, uint32(1000+i))
		if err := c.Command(append(p, file...)); err != nil {
			t.Fatal(err)
		}
	}
}
