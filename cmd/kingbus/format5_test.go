package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/base/keys"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

// TestFormat5: data directories and an archive of 7d8d7cd1 still have their binlog files, accounts
// and settings. expected.txt in each has what 7d8d7cd1 itself reads there.
func TestFormat5(t *testing.T) {
	t.Parallel()
	openStored(t, 5, "mysql-archive", "mariadb-source")
}

// TestFormat6 is the same for 6adc258d, with histories and an import.
func TestFormat6(t *testing.T) {
	t.Parallel()
	openStored(t, 6, "mysql-history", "mysql-import", "mariadb-history")
}

// TestFormat7 is the same for eb06ca6f, with managed servers, a rewind and a backup. The node logs in at the
// stored addresses, so it runs where no other program can have them.
func TestFormat7(t *testing.T) {
	t.Parallel()
	if need.OwnNetwork(t) {
		openStored(t, 7, "mysql-rewind", "mariadb-backup")
	}
}

// TestFormat8 is the same for 37f32b75, with encrypted directories, table grants and named tokens.
func TestFormat8(t *testing.T) {
	t.Parallel()
	if need.OwnNetwork(t) {
		openStored(t, 8, "mysql-grants", "mariadb-keys")
	}
}

// TestFormat9 is the same for f938cb41, with an imported tablespace and a server that has crashed with relaxed syncs.
func TestFormat9(t *testing.T) {
	t.Parallel()
	if need.OwnNetwork(t) {
		openStored(t, 9, "mysql-upgraded", "mariadb-new")
	}
}

// TestFormat10 is the same for 58629754, with events that name their servers, and a failed backup.
func TestFormat10(t *testing.T) {
	t.Parallel()
	if need.OwnNetwork(t) {
		openStored(t, 10, "mysql-upgraded", "mariadb-new")
	}
}

// TestFormat11 is the same for 37f49e19, with servers whose rows differ, and an archive that ends on purpose.
func TestFormat11(t *testing.T) {
	t.Parallel()
	if need.OwnNetwork(t) {
		openStored(t, 11, "mysql-upgraded", "mariadb-new", "mysql-left")
	}
}

// TestFormat12 is the same for bb26936e, with doubts about servers and a backup, and accepted findings.
func TestFormat12(t *testing.T) {
	t.Parallel()
	if need.OwnNetwork(t) {
		openStored(t, 12, "mysql-upgraded", "mariadb-new")
	}
}

// openStored checks the stored directories of a format. The fast tier opens only the first one.
func openStored(t *testing.T, format int, names ...string) {
	t.Helper()
	for i, name := range names {
		t.Run(name, func(t *testing.T) {
			if i > 0 {
				need.Long(t)
			}
			t.Parallel()
			dir := t.TempDir()
			packed := fmt.Sprintf("../../internal/storage/stream/testdata/format%d/%s.tar.zst", format, name)
			if err := child.Unpack(packed, dir); err != nil {
				t.Fatal(err)
			}
			dir = filepath.Join(dir, name)
			data, args := filepath.Join(dir, "data"), []string{"--node-name", "n1"}
			inspect, token := []string{"inspect", data}, ""
			if format >= 8 {
				key := "--data-key-file=" + filepath.Join(dir, "data.key")
				inspect, args = append(inspect, key), append(args, key)
				token = filepath.Join(data, "keys", keys.LocalTokenFile)
			}
			printed(t, os.Args[0], nil, inspect...) // it fails if a checksum is wrong
			if strings.HasPrefix(name, "mysql") || format >= 7 {
				archive := []string{
					"--archive", "file://" + filepath.Join(dir, "archive"),
					"--archive-identity-file", filepath.Join(dir, "archive.key"),
				}
				printed(t, os.Args[0], nil, append([]string{"archive", "verify"}, archive...)...)
				// Otherwise, the node removes the stored records of failed backups, because they are old by now.
				args = append(append(args, archive...), "--backup-overdue", "20000d")
			}
			want, released := expectedLines(t, dir), newestState(t, dir)
			for range 2 { // the second start reads what the first one has written
				d := serveProgram(t, os.Args[0], data, args...)
				d.ownToken = token
				d.checkStored(want, released)
				d.checkStoredTokens(dir, format)
				if code := d.stop(); code != 0 {
					t.Fatalf("exit code %d", code)
				}
			}
		})
	}
}

// expectedLines reads expected.txt. It decodes the JSON of the archived settings, so that spaces do not count.
func expectedLines(t *testing.T, dir string) []string {
	t.Helper()
	lines := strings.Split(strings.TrimRight(string(read(t, filepath.Join(dir, "expected.txt"))), "\n"), "\n")
	if len(lines) < 15 {
		t.Errorf("only %d lines are expected", len(lines))
	}
	for i, line := range lines {
		if words := strings.SplitN(line, " ", 3); words[0] == "archived" {
			var value any
			if err := json.Unmarshal([]byte(words[2]), &value); err != nil {
				t.Fatal(err)
			}
			if record, ok := value.(map[string]any); ok && words[1] == formats.DistrustKey {
				expectDispute(record)
			}
			lines[i] = fmt.Sprintf("archived %s %v", words[1], value)
		}
	}
	return lines
}

// expectDispute changes a stored record as a node does. Format 12 counts the source of an open difference as right,
// although either server can be the wrong one. So the node withdraws that proof, and keeps the other fields.
func expectDispute(record map[string]any) {
	if record["reason"] != "compared" || record["until"] != nil {
		return
	}
	const never = "9999-01-01T00:00:00Z"
	sound := map[string]any{"source": never}
	for uuid := range record["sound"].(map[string]any) {
		sound[uuid] = never
	}
	record["sound"] = sound
}

// checkStored checks that the node has the lines of expected.txt, and accepts the stored passwords.
// released is the last state that the old release has written into the archive.
func (d *daemon) checkStored(want []string, released string) {
	d.t.Helper()
	d.awaitLeadership()
	wait.For(d.t, "what its release reads", func() error { // the node lists the archive after its start
		now := surface{}
		now.addStoredBinlog(d)
		now.addStoredSettings(d)
		now.addStoredServers(d)
		now.addStoredComparisons(d)
		now.addStoredTokens(d)
		if state := newestState(d.t, filepath.Dir(d.dir)); state != released {
			if err := now.addStoredState(state); err != nil {
				return err
			}
		}
		for _, line := range want {
			if !now[line] {
				return fmt.Errorf("the node lacks %q; it has %v", line, now)
			}
		}
		return nil
	})
	for _, user := range []string{"admin", "cdc", "old"} {
		c, err := wire.Dial(d.t.Context(), wire.ClientConfig{
			Address: d.mysql, User: user, Password: []byte(user + "-secret"), TLSMode: wire.TLSRequired,
			ReadTimeout: wait.Limit(),
		})
		if err != nil {
			d.t.Fatalf("log in with the stored password of %s: %v", user, err)
		}
		if err := c.Close(); err != nil {
			d.t.Error(err)
		}
	}
}

// readJSON runs a command with --json at the node, and decodes its output into v.
func (d *daemon) readJSON(command string, v any) {
	d.t.Helper()
	text := printed(d.t, os.Args[0], d.env(), append(strings.Fields(command), "--json")...)
	if err := json.Unmarshal([]byte(text), v); err != nil {
		d.t.Fatalf("%s: %v", command, err)
	}
}

// addStoredBinlog adds the identity, the GTIDs and the binlog files of a node.
func (s surface) addStoredBinlog(d *daemon) {
	d.t.Helper()
	var st api.Status
	d.readJSON("status", &st)
	s.add("server_id %d", st.Node.ServerID)
	s.add("server_uuid %s", st.Node.ServerUUID)
	s.add("gtid_executed %s", st.Stream.Executed.Line())
	s.add("gtid_position %s", st.Stream.GTIDPosition)
	for _, h := range st.Stream.Histories {
		s.add("history %d after=%s:%d abandoned=%s", h.Number, h.End.File, h.End.Pos, h.Abandoned.Line())
	}
	for format := range st.Cluster.Format { // a later release raises the format at its start
		s.add("format %d", format+1)
	}
	var list struct {
		Files []struct {
			Name              string
			Current, Archived bool
		}
		Purged string `json:"gtid_purged"`
	}
	d.readJSON("binlog list", &list)
	s.add("gtid_purged %s", list.Purged)
	for _, f := range list.Files {
		text := printed(d.t, os.Args[0], d.env(), "export", "--file", f.Name, "--out", "-")
		note := ""
		if f.Current {
			note = " current"
		} else if f.Archived {
			note = " only in the archive"
		}
		s.add("file %s %d %x%s", f.Name, len(text), sha256.Sum256([]byte(text)), note)
	}
}

// addStoredSettings adds the accounts, the slots, the events and the variables of a node.
func (s surface) addStoredSettings(d *daemon) {
	d.t.Helper()
	var accounts []struct {
		User, Host, Plugin string
		Privileges         []string
		TLS                bool `json:"require_tls"`
		Locked             bool
		Tables             []string
		ReadsUser          string `json:"reads_user"`
		OldPassword        bool   `json:"old_password"`
	}
	d.readJSON("user list", &accounts)
	for _, a := range accounts {
		s.add("account %s@%s %s tls=%v locked=%v: %s",
			a.User, a.Host, a.Plugin, a.TLS, a.Locked, strings.Join(a.Privileges, ", "))
		s.add("grants %s tables=%s reads_user=%s two_passwords=%v",
			a.User, strings.Join(a.Tables, ","), a.ReadsUser, a.OldPassword)
	}
	var slots []struct {
		Name, User, File string
		ServerID         uint32 `json:"server_id"`
		MaxBytes         uint64 `json:"max_bytes"`
		MaxSeconds       uint64 `json:"max_seconds"`
	}
	d.readJSON("slot list", &slots)
	for _, slot := range slots {
		id := "any"
		if slot.ServerID != 0 {
			id = fmt.Sprint(slot.ServerID)
		}
		s.add("slot %s user=%s server_id=%s from=%s max_bytes=%d max_seconds=%d",
			slot.Name, slot.User, id, slot.File, slot.MaxBytes, slot.MaxSeconds)
	}
	var events []struct {
		Time, Kind string
		Servers    []string
	}
	d.readJSON("events --limit 1000", &events)
	for _, e := range events {
		s.add("event %s %s", e.Time, e.Kind)
		s.add("event servers %s %s %s", e.Time, e.Kind, strings.Join(e.Servers, " "))
	}
	var variables []struct{ Name, Value string }
	d.readJSON("config show", &variables)
	for _, v := range variables {
		s.add("variable %s=%s", v.Name, v.Value)
	}
}

// addStoredServers adds the managed servers, the rewinds, the accepted findings and the rotated passwords.
func (s surface) addStoredServers(d *daemon) {
	d.t.Helper()
	var servers []struct {
		Name, Host, User, UUID, Priority string
		Port                             int
	}
	d.readJSON("server list", &servers)
	for _, m := range servers {
		line := fmt.Sprintf("server name=%s host=%s port=%d user=%s uuid=%s priority=%s",
			m.Name, m.Host, m.Port, m.User, m.UUID, m.Priority)
		s.add("%s", strings.TrimSuffix(line, " priority="))
	}
	var rewinds []struct {
		Bytes, ID, Rows              int
		GTIDs, Server, Started, Step string
	}
	d.readJSON("server rewinds", &rewinds)
	for _, r := range rewinds {
		s.add("rewind bytes=%d gtids=%s id=%d rows=%d server=%s started=%s step=%s",
			r.Bytes, r.GTIDs, r.ID, r.Rows, r.Server, r.Started, r.Step)
		text := printed(d.t, os.Args[0], d.env(), "server", "rewinds", fmt.Sprint(r.ID), "--out", "-")
		s.add("rewound file %d %d %x", r.ID, len(text), sha256.Sum256([]byte(text)))
	}
	var accepted []struct{ Digest, ID, Text string }
	d.readJSON("finding list", &accepted)
	for _, a := range accepted {
		s.add("accepted digest=%s id=%s text=%s", a.Digest, a.ID, a.Text)
	}
	passwords, err := api.OpReadPasswords.Call(d.t.Context(), d.client().Client, api.None{})
	if err != nil {
		d.t.Fatal(err)
	}
	for user, p := range passwords.Rotated {
		s.add("rotated %s current=%s", user, p.Current)
	}
}

// addStoredComparisons adds the last comparison of each server, and the differences that stand.
func (s surface) addStoredComparisons(d *daemon) {
	d.t.Helper()
	servers, err := api.OpListComparisons.Call(d.t.Context(), d.client().Client)
	if err != nil {
		d.t.Fatal(err)
	}
	for _, c := range servers {
		if l := c.Last; l != nil {
			s.add("compared %s with=%s ended=%s equal=%d different=%d unverified=%d full=%s last_full=%s",
				c.Server, l.With, l.Ended.Format(time.RFC3339Nano), l.Equal, l.Different, l.Unverified,
				storedBool(l.Full), l.LastFull.Format(time.RFC3339Nano))
		}
		for _, x := range c.Differences {
			var tables []string
			for _, name := range x.Tables {
				tables = append(tables, storedString(name))
			}
			s.add("difference %s id='%s' uuid='%s' other='%s' with='%s' found='%s' tables=[%s]", c.Server,
				x.ID, x.UUID, x.Other, x.With, x.Found.Format(time.RFC3339Nano), strings.Join(tables, ", "))
		}
	}
}

// storedBool and storedString spell values as expected.txt does, which is Python's way.
func storedBool(b bool) string {
	if b {
		return "True"
	}
	return "False"
}

func storedString(text string) string {
	if !strings.Contains(text, "'") {
		return "'" + text + "'"
	}
	return strings.ReplaceAll(strconv.QuoteToASCII(text), `\u00`, `\x`)
}

// addStoredTokens adds the named tokens, and the state of the shared ones.
func (s surface) addStoredTokens(d *daemon) {
	d.t.Helper()
	var list struct {
		Shared string
		Tokens []struct {
			Name, Created, Expires string
			ReadOnly               bool `json:"read_only"`
		}
	}
	d.readJSON("token list", &list)
	s.add("token shared %s", list.Shared)
	for _, t := range list.Tokens {
		line := fmt.Sprintf("token name=%s read_only=%s created=%s expires=%s",
			t.Name, storedBool(t.ReadOnly), t.Created, t.Expires)
		s.add("%s", strings.TrimSuffix(line, " expires="))
	}
}

// checkStoredTokens checks that a named token still works, and that those which were ended do not.
func (d *daemon) checkStoredTokens(dir string, format int) {
	d.t.Helper()
	tokens := map[int]map[string]bool{
		8:  {"monitor.token": true, "revoked.token": false, "data/keys/" + keys.TokenFile: false},
		9:  {"ops.token": true, "data/keys/" + keys.TokenFile: false},
		10: {"ops.token": true, "data/keys/" + keys.TokenFile: false},
		11: {"ops.token": true, "data/keys/" + keys.TokenFile: false},
		12: {"ops.token": true, "data/keys/" + keys.TokenFile: false},
	}
	for file, valid := range tokens[format] {
		token := strings.TrimSpace(string(read(d.t, filepath.Join(dir, file))))
		_, err := api.OpGetStatus.Call(d.t.Context(), cli.NewClient("http://"+d.admin, token, nil).Client)
		if (err == nil) != valid {
			d.t.Errorf("the status with %s: %v", file, err)
		}
	}
}

// newestState returns the path of the newest state in the archive below dir, or "" if there is none.
func newestState(t testing.TB, dir string) string {
	t.Helper()
	states, err := filepath.Glob(filepath.Join(dir, "archive", "state", "*.json"))
	if err != nil {
		t.Fatal(err)
	}
	if len(states) == 0 {
		return ""
	}
	return states[len(states)-1]
}

// addStoredState adds the settings that a node has copied into a state of the archive, the archive's minimum,
// and its records of failed backups.
func (s surface) addStoredState(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var state struct {
		Settings map[string]any
		Final    bool
	}
	if err := json.Unmarshal(text, &state); err != nil {
		return err
	}
	s.add("final %v", state.Final)
	for key, value := range state.Settings {
		s.add("archived %s %v", key, value)
	}
	if table, has := state.Settings[formats.DistrustKey].(map[string]any); has { // a line for each record
		records, _ := table["records"].([]any)
		for _, record := range records {
			s.add("archived %s %v", formats.DistrustKey, record)
		}
	}
	root := filepath.Join(path, "..", "..")
	for format := range formats.Newest + 1 {
		if _, err := os.Stat(fmt.Sprintf("%s/cluster/20000000%02d.json", root, format)); err == nil {
			s.add("minimum %d", format)
		}
	}
	failed, err := filepath.Glob(root + "/backups/failed/*")
	for _, name := range failed {
		s.add("failed backup %s", filepath.Base(name))
	}
	return err
}
