package roster

import "testing"

// TestStoredBytes: a switch and a server of 0.3.0 with all fields are stored again with the same
// bytes.
func TestStoredBytes(t *testing.T) {
	const (
		storedSwitch = `{"id":"7","failover":true,"automatic":true,"promoted":true,"lock_out":true,"older":true,` +
			`"to":"b","from":"a","step":"done","executed":"0-1-2","semi_sync":true,"started":"2026-01-02T03:04:05Z",` +
			`"seconds":1.5,"error":"e","took":[{"step":"check","seconds":0.5}]}`
		storedServer = `{"name":"n","host":"h","port":1,"user":"u","password":"p","ca":"c","uuid":"i","unguarded":"g"}`
	)
	sw, err := decodeSwitch([]byte(storedSwitch))
	if got := string(EncodeSwitch(sw)); err != nil || got != storedSwitch {
		t.Errorf("got %s, %v", got, err)
	}
	server, err := decodeServer([]byte(storedServer))
	if got := string(encodeServer(server)); err != nil || got != storedServer {
		t.Errorf("got %s, %v", got, err)
	}
}
