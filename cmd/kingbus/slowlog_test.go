package main

import (
	"context"
	"os"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// TestSlowLog runs a node whose log output is not read, while logins with unknown names fail. The
// node must still serve clients, and end after SIGTERM.
func TestSlowLog(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	dir := t.TempDir()
	mysql, admin := freeAddress(t), freeAddress(t)
	cmd := kingbus(context.Background(), "serve", "--data-dir", dir, "--mysql-listen", mysql, "--admin-listen", admin)
	cmd.Stderr = w
	d := &daemon{t: t, dir: dir, mysql: mysql, admin: admin}
	d.launch(cmd)
	_ = w.Close()

	d.awaitSuccess("status")
	// Each name has 70 KB, about the maximum for a login. A pipe takes only 64 KB.
	for i := range 3 {
		_, err := wire.Dial(t.Context(), wire.ClientConfig{
			Address: mysql, User: strings.Repeat("x", 70_000), Password: []byte("wrong"), TLSMode: wire.TLSRequired,
			ConnectTimeout: wait.Limit(),
		})
		if !wire.IsCode(err, wire.ErAccessDenied) {
			t.Fatalf("login %d: %.200v", i, err)
		}
	}
	if got := d.call("status"); got.code != 0 {
		t.Errorf("status: %s", got.stderr)
	}
	if code := d.stop(); code != 0 {
		t.Errorf("stopped with code %d", code)
	}
}
