package wire

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// update records the golden packets in testdata again, from real servers and clients:
//
//	KINGBUS_TEST_TIER=all go test ./internal/mysql/wire -run 'Replicas|OnMySQL|OnMaria|OnOur' -update
var update = flag.Bool("update", false, "record the packets in testdata again")

// recorder copies the bytes that are read from a connection.
type recorder struct {
	net.Conn
	mu  sync.Mutex
	got bytes.Buffer
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.Conn.Read(p)
	r.mu.Lock()
	r.got.Write(p[:n])
	r.mu.Unlock()
	return n, err
}

func (r *recorder) bytes() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Clone(r.got.Bytes())
}

// recordClients records what each new client sends to srv.
func recordClients(srv *testServer) <-chan *recorder {
	recorders := make(chan *recorder, 100)
	srv.wrap(func(nc net.Conn) net.Conn {
		r := &recorder{Conn: nc}
		recorders <- r
		return r
	})
	return recorders
}

// recordingDial connects, and records what the server sends.
func recordingDial(rec **recorder) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := (&net.Dialer{}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		*rec = &recorder{Conn: nc}
		return *rec, nil
	}
}

// saveGolden writes packets, one per line in hex: sequence number, payload.
func saveGolden(t *testing.T, name string, stream []byte) {
	t.Helper()
	if !*update {
		return
	}
	var out strings.Builder
	for len(stream) >= headerSize {
		n := int(stream[0]) | int(stream[1])<<8 | int(stream[2])<<16
		if len(stream) < headerSize+n {
			break
		}
		fmt.Fprintf(&out, "%d %s\n", stream[3], hex.EncodeToString(stream[headerSize:headerSize+n]))
		stream = stream[headerSize+n:]
	}
	if err := os.MkdirAll("testdata", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join("testdata", name+".hex"), []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// loadGolden reads the payloads from a file that saveGolden wrote.
func loadGolden(t testing.TB, name string) [][]byte {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata", name+".hex"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var out [][]byte
	for lines := bufio.NewScanner(f); lines.Scan(); {
		_, text, _ := strings.Cut(lines.Text(), " ")
		p, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, p)
	}
	return out
}

// recordServer logs in, runs statements for each kind of answer, and saves the packets.
func recordServer(t *testing.T, name string, cfg ClientConfig) {
	t.Helper()
	var rec *recorder
	cfg.Dial = recordingDial(&rec)
	cfg.TLSMode, cfg.GetServerPublicKey = TLSDisabled, true
	c, err := Dial(testContext(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	saveGolden(t, name+"-login", rec.bytes())
	ctx := testContext(t)
	for i, q := range goldenQueries {
		before := len(rec.bytes())
		_, err := c.Query(ctx, q)
		if err != nil && !strings.Contains(q, "no_such") {
			t.Fatal(err)
		}
		saveGolden(t, fmt.Sprintf("%s-query%d", name, i), rec.bytes()[before:])
	}
	before := len(rec.bytes())
	prepareAndRun(t, c)
	saveGolden(t, name+"-prepared", rec.bytes()[before:])
}

var goldenQueries = []string{
	"SELECT 'text', NULL, 18446744073709551615, -5, '' FROM DUAL",
	"SELECT 1 FROM DUAL WHERE FALSE",
	"SET @x = 1",
	"SELECT @@global.no_such_variable",
}

// prepareAndRun executes a prepared statement with one parameter of each kind.
func prepareAndRun(t *testing.T, c *Client) {
	t.Helper()
	const sql = "SELECT CAST(? AS SIGNED), CAST(? AS CHAR), ?, CAST(? AS UNSIGNED)"
	read := func() []byte {
		p, err := c.read(1 << 20)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	if err := c.Command(append([]byte{ComStmtPrepare}, sql...)); err != nil {
		t.Fatal(err)
	}
	cur := NewCursor(read()[1:])
	id := cur.U32()
	packets := 8 // four parameters, four columns
	if c.caps&ClientDeprecateEOF == 0 {
		packets = 10
	}
	for range packets {
		read()
	}
	if err := c.Command(append([]byte{ComStmtExecute}, goldenExecute(id)...)); err != nil {
		t.Fatal(err)
	}
	packets = 1 + 4 + 1 + 1 // count, columns, row, end
	if c.caps&ClientDeprecateEOF == 0 {
		packets++
	}
	for range packets {
		read()
	}
}

// goldenExecute is the payload that executes the statement with -7, "abc", NULL and the largest
// uint64.
func goldenExecute(id uint32) []byte {
	p := []byte{byte(id), byte(id >> 8), byte(id >> 16), byte(id >> 24), 0, 1, 0, 0, 0}
	p = append(p, 1<<2, 1) // the third parameter is NULL; types follow
	p = append(p, TypeLongLong, 0, TypeVarString, 0, TypeNull, 0, TypeLongLong, 0x80)
	p = append(p, 0xf9, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
	p = AppendLenEncString(p, "abc")
	return append(p, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
}

// replicaTest describes how a real replica logs in to our server.
type replicaTest struct {
	flavour mysqltest.Flavour
	name    string
	user    string
	options string // options of CHANGE REPLICATION SOURCE TO
	plugin  string
	secure  bool // the replica logs in with TLS
}

// TestReplicasOnOurServer lets real replicas of each kind log in to our server, because their
// client libraries differ in what they send.
func TestReplicasOnOurServer(t *testing.T) {
	const (
		plain    = ", SOURCE_SSL=0"
		rsa      = plain + ", GET_SOURCE_PUBLIC_KEY=1"
		secure   = ", SOURCE_SSL=1"
		noVerify = secure + ", SOURCE_SSL_VERIFY_SERVER_CERT=0"
	)
	accts := accountsOfEachKind(t)
	instances := make(map[mysqltest.Flavour]*mysqltest.Instance)
	for _, tt := range []replicaTest{
		{mysqltest.MySQL97, "tls", "salted", secure, PluginCachingSHA2, true},
		{mysqltest.MySQL97, "rsa", "salted", rsa, PluginCachingSHA2, false},
		{mysqltest.MySQL97, "native", "native", rsa, PluginNative, false},
		{mysqltest.MySQL56, "native", "both", "", PluginNative, false},
		{mysqltest.MariaDB1011, "native", "both", plain, PluginNative, false},
		{mysqltest.MariaDB118, "native", "both", plain, PluginNative, false},
		{mysqltest.MariaDB118, "tls", "both", noVerify, PluginNative, true},
	} {
		inst := instances[tt.flavour]
		if inst == nil {
			inst = mysqltest.Start(t, mysqltest.Options{Flavour: tt.flavour})
			instances[tt.flavour] = inst
		}
		t.Run(string(tt.flavour)+" "+tt.name, func(t *testing.T) { tt.check(t, inst, accts) })
	}
}

// check makes inst a replica of our server. It records the login, unless TLS encrypts it.
func (tt replicaTest) check(t *testing.T, inst *mysqltest.Instance, accts accounts) {
	serverTLS, _ := testTLS()
	srv := startServer(t, AcceptorConfig{Accounts: accts, TLS: serverTLS, RSAKey: testKeys(), AllowNative: true})
	recorders := recordClients(srv)
	_, port, _ := strings.Cut(srv.addr, ":")
	tt.exec(t, inst, fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%s, "+
		"SOURCE_USER='%s', SOURCE_PASSWORD='%s'%s; START REPLICA IO_THREAD", port, tt.user, secret, tt.options))
	defer tt.exec(t, inst, "STOP REPLICA; RESET REPLICA ALL")
	select {
	case s := <-srv.sessions:
		if s.Plugin != tt.plugin || s.secure() != tt.secure || s.User != tt.user {
			t.Errorf("session %+v", s)
		}
		t.Logf("collation %d, largest packet %d, capabilities %#x, attributes %q",
			s.Collation, s.MaxPacket, s.caps, s.Attributes)
	case err := <-srv.failures:
		t.Fatal(err)
	case <-testContext(t).Done():
		t.Fatal("no login")
	}
	r := <-recorders
	if !tt.secure {
		saveGolden(t, "replica-"+string(tt.flavour)+"-"+tt.name, r.bytes())
	}
}

// exec runs statements about replicas. They are written for MySQL 9.7, and translated for older
// versions and MariaDB.
func (tt replicaTest) exec(t *testing.T, inst *mysqltest.Instance, sql string) {
	t.Helper()
	if tt.flavour != mysqltest.MySQL97 {
		older := strings.NewReplacer("REPLICATION SOURCE", "MASTER", "SOURCE", "MASTER", "REPLICA", "SLAVE")
		sql = older.Replace(sql)
	}
	if err := inst.Exec(testContext(t), sql); err != nil {
		t.Fatal(err)
	}
}
