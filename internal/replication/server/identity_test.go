package server

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/server/dump"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/wait"
)

// Connect attributes, as real programs send them.
var (
	attributesOf97 = map[string]string{
		"_client_name":    "libmysql",
		"_client_role":    "binary_log_listener",
		"_client_version": "9.7.4", "_client_replication_channel_name": "",
		"program_name": "mysqld",
	}
	attributesOf56 = map[string]string{
		"_os": "linux-glibc2.5", "_client_name": "libmysql", "_client_version": "5.6.24",
		"_platform": "x86_64",
	}
	attributesOfMaria = map[string]string{
		"_os": "debian-linux-gnu", "_client_name": "libmysql", "_client_version": "10.11.18",
		"_server_host": "127.0.0.1",
	}
	attributesOfBinlog = map[string]string{
		"_client_name":    "libmysql",
		"program_name":    "mysqlbinlog",
		"_client_version": "9.7.4",
	}
	attributesOfCDC = map[string]string{"_client_name": "go-mysql-org", "_client_role": "binary_log_listener"}
)

const setCapability = "SET @mariadb_slave_capability = 4"

func registerPayload(serverID uint32, host, user, password string) []byte {
	p := binary.LittleEndian.AppendUint32([]byte{wire.ComRegisterReplica}, serverID)
	for _, s := range []string{host, user, password} {
		if len(s) < 251 {
			p = append(p, byte(len(s)))
		} else {
			p = binary.LittleEndian.AppendUint16(append(p, 252), uint16(len(s)))
		}
		p = append(p, s...)
	}
	return append(p, make([]byte, 10)...)
}

// replicaConn returns a client with the connect attributes of a replica or a program. It has set
// the variables that replicas set.
func replicaConn(r *rig, attributes map[string]string, statements ...string) *wire.Client {
	r.t.Helper()
	c, err := tryLogin(r.t, wire.ClientConfig{
		Address: r.addr, User: testUser, Password: []byte(testPassword), TLSMode: wire.TLSPreferred,
		ReadTimeout: wait.Limit(), Attributes: attributes,
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = c.Close() })
	for _, s := range append([]string{setCRC}, statements...) {
		if _, err := c.Exec(r.t.Context(), s); err != nil {
			r.t.Fatal(err)
		}
	}
	return c
}

// TestLikeSource: a server with the source's server_id or server_uuid is refused. A program with
// the same server_id is served.
func TestLikeSource(t *testing.T) {
	const sourceID = 7
	setSourceUUID := "SET @slave_uuid = '" + strings.ToUpper(sourceUUID) + "'"
	all := encodeSet(t, sourceUUID+":1-2")
	for name, c := range map[string]struct {
		attributes map[string]string
		set        []string
		payload    []byte
		want       string // expected error; "" if the client is served
	}{
		"9.7, equal id": {attributesOf97, []string{setUUID},
			dumpGTIDPayload("", 4, 0, sourceID, all), "equal MySQL server ids (7)"},
		"9.7, equal id, by file": {attributesOf97, []string{setUUID},
			dumpPayload("binlog.000001", 4, 0, sourceID), "equal MySQL server ids (7)"},
		"5.6, equal id": {attributesOf56, []string{setUUID},
			dumpPayload("binlog.000001", 4, 0, sourceID), "equal MySQL server ids (7)"},
		"MariaDB, equal id": {attributesOfMaria, []string{setCapability},
			dumpPayload("binlog.000001", 4, 0, sourceID), "equal MySQL server ids (7)"},
		"9.7, equal uuid": {attributesOf97, []string{setSourceUUID}, dumpGTIDPayload("", 4, 0, 9, all),
			"equal MySQL server UUIDs (" + sourceUUID + ")"},
		"9.7, both are its own":    {attributesOf97, []string{setUUID}, dumpGTIDPayload("", 4, 0, 9, all), ""},
		"mysqlbinlog --stop-never": {attributesOfBinlog, nil, dumpPayload("binlog.000001", 4, 0, sourceID), ""},
		"mysqlbinlog":              {attributesOfBinlog, nil, dumpPayload("binlog.000001", 4, flagNonBlock, 0), ""},
		"a CDC client": {attributesOfCDC, []string{setUUID},
			dumpPayload("binlog.000001", 4, 0, sourceID), ""},
		"without attributes": {nil, []string{setCapability}, dumpPayload("binlog.000001", 4, 0, sourceID), ""},
	} {
		runVirtual(t, name, func(t *testing.T) {
			r, _ := madeRig(t, 1, 2, 100, func(c *Config) { c.CatchUp = time.Minute })
			conn := replicaConn(r, c.attributes, c.set...)
			lines := recordDump(
				t, conn, c.payload,
				func(h binlog.Header) bool { return h.Type == binlog.TypeFormatDescription },
			).lines
			if c.want == "" {
				if len(lines) != 2 || !strings.HasPrefix(lines[1], "Format_desc") {
					t.Errorf("got %q, want events", lines)
				}
				return
			}
			if len(lines) != 2 ||
				!strings.HasPrefix(lines[0], "MySQL error 1236 (HY000): source and replica have "+c.want) {
				t.Fatalf("got %q, want %q", lines, c.want)
			}
			if len(lines[0]) > maxErrorText {
				t.Errorf("the text has %d bytes, and is cut", len(lines[0]))
			}
			gone := r.server.TurnedAway()
			if len(gone) != 1 || !gone[0].Final || gone[0].Times != 1 || !strings.Contains(gone[0].Reason, c.want) {
				t.Errorf("turned away: %+v", gone)
			}
		})
	}
}

// TestLikeSourceInDoubt: a node that lags behind may still know an older source.
func TestLikeSourceInDoubt(t *testing.T) { virtual(t, testLikeSourceInDoubt) }

func testLikeSourceInDoubt(t *testing.T) {
	r, _, _ := laggingRig(t, "ON", never)
	conn := replicaConn(r, attributesOf97, setUUID)
	lines := recordDump(t, conn, dumpGTIDPayload("", 4, 0, 7, encodeSet(t, sourceUUID+":1-2")), nil).lines
	if !slices.ContainsFunc(lines, func(s string) bool { return strings.Contains(s, textUnsure) }) {
		t.Errorf("got %q", lines)
	}
}

// TestFormatServerID: if a server requests the binlog by file and position, the format descriptions
// have the server_id of kingbus, which is its source. Programs and other kingbus nodes get them
// unchanged.
func TestFormatServerID(t *testing.T) {
	byFile := func(*rig) []byte { return dumpPayload("binlog.000001", 4, flagNonBlock, 9) }
	byGTID := func(r *rig) []byte { return dumpGTIDPayload("", 4, flagNonBlock, 9, encodeSet(r.t, "")) }
	fromEnd := func(r *rig) []byte { return dumpPayload("binlog.000002", uint32(r.size), flagNonBlock, 9) }
	const source, own = false, true
	for name, c := range map[string]struct {
		attributes map[string]string
		payload    func(*rig) []byte
		own        bool
	}{
		"9.7 by file":  {attributesOf97, byFile, own},
		"9.7 by GTID":  {attributesOf97, byGTID, source},
		"mysqlbinlog":  {attributesOfBinlog, byFile, source},
		"CDC client":   {attributesOfCDC, byFile, source},
		"kingbus":      {wire.ReplicaAttributes("mysqld", "9.7.4", ""), byFile, source},
		"5.6 by file":  {attributesOf56, byFile, own},
		"from its end": {attributesOf97, fromEnd, own},
	} {
		runVirtual(t, name, func(t *testing.T) {
			r, _ := madeRig(t, 2, 2, 100)
			want := uint32(7)
			if c.own {
				want = r.stream.Status().Identity.ServerID
			}
			formats := 0
			for _, ev := range recordDump(t, replicaConn(r, c.attributes, setUUID), c.payload(r), nil).full {
				h, err := binlog.ParseHeader(ev)
				if err != nil {
					t.Fatal(err)
				}
				if !binlog.VerifyChecksum(ev) {
					t.Errorf("%v: the checksum is wrong", h.Type)
				}
				if h.Type == binlog.TypeFormatDescription {
					formats++
					if h.ServerID != want {
						t.Errorf("server id %d, want %d", h.ServerID, want)
					}
				}
			}
			if formats == 0 {
				t.Error("no format description")
			}
		})
	}
}

// switchedRig returns a rig that has followed one source, and follows another one now.
func switchedRig(t *testing.T) *rig {
	t.Helper()
	const newUUID = "22222222-2222-2222-2222-222222222222"
	r, _ := madeRig(t, 1, 4, 100) // transactions 1 to 4 of sourceUUID
	u, err := gtid.ParseUUID(newUUID)
	if err != nil {
		t.Fatal(err)
	}
	w := &binlogtest.Writer{UUID: u, ServerID: 8, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	r.follow(
		stream.Source{
			UUID:      newUUID,
			ServerID:  8,
			Version:   "9.7.4",
			Variables: map[string]string{"gtid_mode": "ON", "binlog_checksum": "CRC32"},
		},
	)
	r.begin(w, 2)
	r.appendMade(w.Transaction(nil, 100))
	return r
}

// TestFormerSource: a server that the stream followed before may replicate if it has all of its own
// transactions that the stream has stored. It may also replicate if it has another server_id now,
// because then it does not skip them.
func TestFormerSource(t *testing.T) {
	const formerID = 7
	for name, c := range map[string]struct {
		have     string
		serverID uint32
		refused  bool
	}{
		"has all":            {sourceUUID + ":1-4", formerID, false},
		"has more":           {sourceUUID + ":1-6", formerID, false}, // as with the new source
		"lacks the end":      {sourceUUID + ":1-3", formerID, true},
		"lacks one":          {sourceUUID + ":1-2:4", formerID, true},
		"has another id now": {sourceUUID + ":1-3", 99, false},
	} {
		runVirtual(t, name, func(t *testing.T) {
			conn := replicaConn(switchedRig(t), attributesOf97, "SET @replica_uuid = '"+sourceUUID+"'")
			if _, err := conn.Do(t.Context(), registerPayload(c.serverID, "", "", "")); err != nil {
				t.Fatal(err)
			}
			lines := recordDump(
				t, conn, dumpGTIDPayload("", 4, flagNonBlock, c.serverID, encodeSet(t, c.have)), nil,
			).lines
			last := lines[len(lines)-2]
			refused := strings.HasPrefix(
				last,
				"MySQL error 1236 (HY000): The replica was the source before, and lacks transactions of its own",
			)
			if refused != c.refused || !refused && !strings.HasPrefix(last, "EOF") {
				t.Errorf("got %q", lines)
			}
		})
	}
}

// TestMoreThanSource: a replica has more of the source's transactions than this node. It gets error
// 1236 only if the source has confirmed that it does not have them either.
func TestMoreThanSource(t *testing.T) {
	has := func(set string) func(context.Context) (stream.SourceNow, error) {
		return func(context.Context) (stream.SourceNow, error) {
			return stream.SourceNow{UUID: sourceUUID, Executed: mustSet(t, set)}, nil
		}
	}
	const sure = "1236 (HY000): Replica has more GTIDs than the source has"
	caughtUp := func(context.Context) error { return nil }
	for name, c := range map[string]struct {
		have    string
		source  func(context.Context) (stream.SourceNow, error)
		catchUp func(context.Context) error
		want    string
		reason  string // the reason for the doubt
	}{
		"the source lacks them": {":1-9", has(sourceUUID + ":1-6"), caughtUp, sure, ""},
		"the source lacks one":  {":1-9", has(sourceUUID + ":1-8"), caughtUp, sure, ""},
		"the source has them": {":1-9", has(sourceUUID + ":1-12"), caughtUp,
			"1053 (08S01): kingbus: the replica has transactions", "the source has them, but kingbus has " +
				"not received them yet"},
		"the source does not answer": {":1-9", func(context.Context) (stream.SourceNow, error) {
			return stream.SourceNow{}, errors.New("connection refused")
		}, caughtUp, "1053 (08S01): kingbus: the replica has transactions", "cannot find out whether the " +
			"source has them (connection refused)"},
		"another server answers": {":1-9",
			func(context.Context) (stream.SourceNow, error) {
				return stream.SourceNow{UUID: "other"},
					nil
			}, caughtUp, "1053 (08S01): kingbus: the replica has transactions", "another server answers"},
		"the cluster does not answer":   {":1-9", has(sourceUUID + ":1-6"), never, "1053 (08S01): " + textUnsure, ""},
		"it lacks what was purged, too": {":1:3-9", has(sourceUUID + ":1-6"), caughtUp, sure, ""},
		"purged, and no answer": {":1:3-9", has(sourceUUID + ":1-12"), caughtUp,
			"1236 (HY000): Cannot replicate because the source purged required binary logs.", ""},
	} {
		runVirtual(t, name, func(t *testing.T) {
			r, _, _ := laggingRig(t, "ON", c.catchUp, func(cfg *Config) { cfg.Source = c.source })
			request := dumpGTIDPayload("", 4, 0, 9, encodeSet(t, sourceUUID+c.have))
			lines := recordDump(t, replicaConn(r, attributesOf97, setUUID), request, nil).lines
			last := lines[len(lines)-2]
			if !strings.HasPrefix(last, "MySQL error "+c.want) || !strings.Contains(last, c.reason) {
				t.Errorf("got %q, want %q and %q", lines, c.want, c.reason)
			}
			if gone := r.server.TurnedAway(); len(gone) != 1 || gone[0].Final != strings.HasPrefix(c.want, "1236") ||
				!strings.Contains(last, gone[0].Reason) {
				t.Errorf("turned away: %+v", gone)
			}
		})
	}
}

// TestOldTransactions: a server requests transactions by file and position that are older than the
// last change of the source's gtid_mode. It is refused if the source confirms that it still has
// this mode. Programs can read them.
func TestOldTransactions(t *testing.T) {
	answers := func(mode string) func(context.Context) (stream.SourceNow, error) {
		return func(context.Context) (stream.SourceNow, error) {
			return stream.SourceNow{UUID: sourceUUID, GTIDMode: mode}, nil
		}
	}
	silent := func(context.Context) (stream.SourceNow, error) {
		return stream.SourceNow{}, errors.New("connection refused")
	}
	for name, c := range map[string]struct {
		attributes map[string]string
		known      string // the gtid_mode that this node knows
		source     func(context.Context) (stream.SourceNow, error)
		refused    bool
	}{
		"as known":      {attributesOf97, "OFF", answers("OFF"), true},
		"changed since": {attributesOf97, "OFF", answers("OFF_PERMISSIVE"), false},
		"it takes both": {attributesOf97, "ON_PERMISSIVE", answers("OFF"), false},
		"no answer":     {attributesOf97, "OFF", silent, false},
		"mysqlbinlog":   {attributesOfBinlog, "OFF", answers("OFF"), false},
		"another server's mode": {attributesOf97, "OFF",
			func(context.Context) (stream.SourceNow, error) { return stream.SourceNow{GTIDMode: "OFF"}, nil }, false},
	} {
		runVirtual(t, name, func(t *testing.T) {
			r, _, _ := laggingRig(
				t, c.known, func(context.Context) error { return nil },
				func(cfg *Config) { cfg.Source = c.source },
			)
			lines := recordDump(
				t, replicaConn(r, c.attributes, setUUID), dumpPayload("binlog.000001", 4, flagNonBlock, 9),
				nil,
			).lines
			last := lines[len(lines)-2]
			if refused := strings.HasPrefix(
				last,
				"MySQL error 1236 (HY000): Cannot replicate GTID-transaction when @@GLOBAL.GTID_MODE = OFF, "+
					"at file ./binlog.000001, position ",
			); refused != c.refused ||
				!refused && !strings.HasPrefix(last, "EOF") {
				t.Errorf("got %q", lines)
			}
		})
	}
}

// TestWaitsFor: while a replica is held, the status says what it waits for. When it is served, it
// no longer counts as refused.
func TestWaitsFor(t *testing.T) { virtual(t, testWaitsFor) }

func testWaitsFor(t *testing.T) {
	asked := make(chan struct{}, 100)
	r, w, _ := laggingRig(t, "ON", func(context.Context) error { return nil }, func(cfg *Config) {
		cfg.CatchUp = time.Minute
		cfg.Source = func(context.Context) (stream.SourceNow, error) {
			asked <- struct{}{}
			return stream.SourceNow{UUID: sourceUUID, Executed: mustSet(t, sourceUUID+":1-7")}, nil
		}
	})
	conn := replicaConn(r, attributesOf97, setUUID)
	lines := make(chan []string, 1)
	go func() {
		tr, err := readDump(conn, dumpGTIDPayload("", 4, flagNonBlock, 9, encodeSet(t, sourceUUID+":1-7")), nil)
		if err != nil {
			tr.lines = append(tr.lines, err.Error())
		}
		lines <- tr.lines
	}()
	<-asked
	want := fmt.Sprintf(
		"the replica has transactions of the source that this node does not have, %s:7: the source has them, "+
			"but kingbus has not received them yet",
		sourceUUID,
	)
	r.awaitDump(want, func(d ReplicaStatus) bool { return d.WaitsFor == want && d.State == "finding its place" })
	r.appendMade(w.Transaction(nil, 100))
	if got := <-lines; !strings.HasPrefix(got[len(got)-2], "EOF") {
		t.Errorf("got %q", got)
	}
	if gone := r.server.TurnedAway(); len(gone) != 0 {
		t.Errorf("turned away: %+v", gone)
	}
}

// TestTurnedAwayBounded: clients that send new names each time cannot fill the memory.
func TestTurnedAwayBounded(t *testing.T) {
	var list turnedAway
	now := time.Now()
	for i := range 3 * maxTurnedAway {
		r := ReplicaStatus{ServerID: uint32(i), Address: "10.0.0.1:5"}
		if !list.add(r, now.Add(time.Duration(i)), dump.Refusal{Reason: "no"}) ||
			list.add(r, now.Add(time.Duration(i)), dump.Refusal{Reason: "no"}) {
			t.Fatal("only the first refusal for a reason is new")
		}
	}
	if n := len(list.list); n != maxTurnedAway {
		t.Errorf("%d are remembered", n)
	}
	if _, there := list.list[keyOf(ReplicaStatus{ServerID: 3*maxTurnedAway - 1, Address: "10.0.0.1:6"})]; !there {
		t.Error("the newest one is forgotten")
	}
}
