package variable

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/sql"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/acking"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// keeper stores the settings of the cluster in memory.
type keeper struct{ now meta.Settings }

func (k *keeper) Settings() meta.Settings { return k.now }

func (k *keeper) AwaitSettings(context.Context, uint64) (meta.Settings, error) { return k.now, nil }

func (k *keeper) ChangeSettings(_ context.Context, revision uint64, values map[string]json.RawMessage) error {
	if revision != k.now.Revision {
		return meta.ErrChanged
	}
	k.now = meta.Settings{Revision: revision + 1, Values: values}
	return nil
}

func own() Values {
	return Values{
		Retention: stream.Retention{Bytes: 7, Age: 90 * time.Second}, SemiSync: acking.ModeOn,
		Acknowledge: acking.ChainSettings{Timeout: time.Second, Policy: acking.PolicyDegrade},
		Waits:       acking.WaitSettings{Enabled: true, Timeout: 2 * time.Second, Replicas: 1, NoReplica: true},
		Failover:    FailoverOff,
	}
}

// set returns a value for each variable, and the Values of a node after these changes. TestSet adds
// booleans that are not listed.
func set() (map[string]sql.Value, Values) {
	return map[string]sql.Value{
		"binlog_expire_logs_seconds":                  sql.Uint(3600),
		"kingbus_retain_size":                         sql.Uint(1 << 40),
		"kingbus_retain_force":                        sql.Bool(true),
		"kingbus_archive_hold":                        sql.Uint(1 << 30),
		"kingbus_archive_retain_age":                  sql.Uint(7200),
		"kingbus_archive_retain_size":                 sql.Uint(1 << 50),
		"kingbus_archive_retain_monthly":              sql.Uint(12),
		"kingbus_archive_retain_yearly":               sql.Uint(7),
		"kingbus_leader_placement":                    sql.String("near-source"),
		"kingbus_backup_overdue":                      sql.Uint(7200),
		"rpl_semi_sync_replica_enabled":               sql.Bool(false),
		"kingbus_acknowledge":                         sql.String("quorum+2"),
		"kingbus_replica_max_lag":                     sql.Uint(60000),
		"kingbus_failover_limit":                      sql.Uint(3),
		"kingbus_failover_accept_loss":                sql.String(AfterCrash),
		"kingbus_hidden_statement_tables":             sql.String("ops.beat"),
		"kingbus_inject_empty":                        sql.Bool(true),
		"kingbus_loopback_clients":                    sql.String("keep"),
		"kingbus_source_tls":                          sql.String("required"),
		"kingbus_archive_unencrypted":                 sql.Bool(true),
		"kingbus_primary_accept_window":               sql.Bool(true),
		"kingbus_compare_suspects":                    sql.String("timer"),
		"kingbus_rejoin":                              sql.String("clean"),
		"kingbus_source_syncs":                        sql.String("innodb"),
		"kingbus_primary_networks":                    sql.String("10.0.1.0/24"),
		"kingbus_failover_stalled":                    sql.Uint(60000),
		"kingbus_failover_delay":                      sql.Uint(30000),
		"kingbus_acknowledge_timeout":                 sql.Uint(1500),
		"kingbus_acknowledge_on_timeout":              sql.String("hold"),
		"rpl_semi_sync_source_enabled":                sql.Bool(false),
		"rpl_semi_sync_source_timeout":                sql.Uint(250),
		"rpl_semi_sync_source_wait_for_replica_count": sql.Uint(3),
		"rpl_semi_sync_source_wait_no_replica":        sql.Bool(false),
		"kingbus_failover":                            sql.String("auto"),
		"kingbus_reads_from":                          sql.String("db2:3306"),
	}, Values{
		Rejoin: RejoinClean, FailoverLimit: 3, FailoverDelay: 30 * time.Second, ReplicaMaxLag: time.Minute,
		Retention: stream.Retention{Bytes: 1 << 40, Age: time.Hour, Force: true, Unarchived: 1 << 30},
		Archive: archive.Retention{
			Age: 2 * time.Hour, Bytes: 1 << 50, LongTerm: archive.LongTerm{Months: 12, Years: 7},
		},
		BackupOverdue: 2 * time.Hour, LeaderPlacement: PlacementNearSource, HiddenStatementTables: "ops.beat",
		SemiSync: acking.ModeOff, FailoverStalled: time.Minute, InjectEmpty: true, LoopbackClients: LoopbackKeep,
		Acknowledge: acking.ChainSettings{
			Replicas: 2,
			Timeout:  1500 * time.Millisecond,
			Policy:   acking.PolicyHold,
		},
		Waits:               acking.WaitSettings{Timeout: 250 * time.Millisecond, Replicas: 3},
		FailoverAfterCrash:  true,
		PrimaryAcceptWindow: true,
		Failover:            FailoverAuto, ReadsFrom: "db2:3306",
		PrimaryNetworks: "10.0.1.0/24", SourceSyncs: SyncsInnoDB,
		SourceTLS: "required", ArchiveUnencrypted: true, CompareSuspects: CompareByTimer,
	}
}

// TestSet sets every variable.
func TestSet(t *testing.T) {
	k := &keeper{}
	s := NewStore(k, own())
	given, want := set()
	var all []sql.GlobalValue
	for _, d := range Definitions() {
		v, there := given[d.Name]
		if !there && d.Type == sql.VarBool { // the setting of a node must change the same field, and no other does
			before := want
			v = sql.Bool(d.get(own()) != sql.Bool(true))
			if err := d.Setting.Set(&want, strconv.FormatBool(v == sql.Bool(true))); err != nil || want == before {
				t.Errorf("the setting %s: %v, %+v", d.Setting.Key, err, want)
			}
			given[d.Name] = v
		} else if !there {
			t.Errorf("no sample for %s", d.Name)
		}
		all = append(all, sql.GlobalValue{Name: d.Name, Value: v})
	}
	unknown := sql.GlobalValue{Name: "read_only", Value: sql.Bool(true)}
	if err := s.SetGlobal(t.Context(), append(all, unknown)); err != nil {
		t.Fatal(err)
	}
	if got := s.Values(); got != want {
		t.Errorf("%+v\nwant %+v", got, want)
	}
	for _, v := range s.Variables() {
		if got := v.Get(); got != given[v.Name] {
			t.Errorf("%s is %v, want %v", v.Name, got, given[v.Name])
		}
	}
	names, values := s.Set()
	for i, name := range names {
		if values[i] != given[name] {
			t.Errorf("%s was set to %v", name, values[i])
		}
	}
	if len(names) != len(given) {
		t.Errorf("%v were set", names)
	}
	revision := k.now.Revision
	if err := s.SetGlobal(t.Context(), all); err != nil || k.now.Revision != revision {
		t.Errorf("the same values once more: %v, revision %d", err, k.now.Revision)
	}
}

// TestReset resets one variable by DEFAULT, one by its alias, and then all.
func TestReset(t *testing.T) {
	ctx := t.Context()
	k := &keeper{}
	s := NewStore(k, own())
	given, _ := set()
	for name, v := range given {
		if err := s.SetGlobal(ctx, []sql.GlobalValue{{Name: name, Value: v}}); err != nil {
			t.Fatal(err)
		}
	}
	err := s.SetGlobal(ctx, []sql.GlobalValue{{Name: "KINGBUS_retain_size", Default: true}})
	if err != nil || s.Values().Retention.Bytes != 7 {
		t.Errorf("%v, %+v", err, s.Values())
	}
	if err := s.Reset(ctx, "rpl_semi_sync_slave_enabled"); err != nil || s.Values().SemiSync != acking.ModeOn {
		t.Errorf("%v, %+v", err, s.Values())
	}
	if err := s.Reset(ctx, "rpl_semi_sync_slave_enabled"); !errors.Is(err, ErrNotSet) {
		t.Errorf("reset twice: %v", err)
	}
	if err := s.Reset(ctx, ""); err != nil || s.Values() != own() || k.now.Values[Key] != nil {
		t.Errorf("%v, %+v, %s", err, s.Values(), k.now.Values[Key])
	}
}

// TestSwitchOn: if the node's own setting is off, ON selects the mode that works with any source.
func TestSwitchOn(t *testing.T) {
	off := own()
	off.SemiSync = acking.ModeOff
	s := NewStore(&keeper{}, off)
	err := s.SetGlobal(t.Context(), []sql.GlobalValue{{Name: "rpl_semi_sync_replica_enabled", Value: sql.Bool(true)}})
	if err != nil || s.Values().SemiSync != acking.ModeAuto {
		t.Errorf("%v, %+v", err, s.Values())
	}
}

// TestEffective: values that this version cannot read are ignored, and reported in the error.
func TestEffective(t *testing.T) {
	for text, complaint := range map[string]string{
		`{"kingbus_retain_size": 5}`:                                      "",
		`{"kingbus_retain_size": 5, "tomorrow": [1]}`:                     `unknown variable "tomorrow"`,
		`{"kingbus_retain_size": 5, "rpl_semi_sync_source_timeout": -1}`:  "not a number",
		`{"kingbus_retain_size": 5, "kingbus_acknowledge": "quorum+999"}`: "quorum+N",
		`{"kingbus_retain_size": 5, "kingbus_acknowledge": 7}`:            "kingbus_acknowledge",
		`{"kingbus_retain_size": 5, "kingbus_retain_force": "yes"}`:       "kingbus_retain_force",
		`{"kingbus_retain_size": 5, "kingbus_acknowledge_on_timeout":""}`: "kingbus_acknowledge_on_timeout",
	} {
		v, err := Effective(own(), meta.Settings{Values: map[string]json.RawMessage{Key: json.RawMessage(text)}})
		want := own()
		want.Retention.Bytes = 5
		if v != want || (err == nil) != (complaint == "") || err != nil && !strings.Contains(err.Error(), complaint) {
			t.Errorf("%s: %+v, %v", text, v, err)
		}
	}
	v, err := Effective(own(), meta.Settings{Values: map[string]json.RawMessage{Key: []byte(`[]`)}})
	if v != own() || err == nil {
		t.Errorf("%+v, %v", v, err)
	}
}

func FuzzEffective(f *testing.F) {
	f.Add([]byte(`{"binlog_expire_logs_seconds":3600,"kingbus_acknowledge":"quorum+1"}`))
	f.Add([]byte(`{"rpl_semi_sync_source_wait_for_replica_count":2}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, _ := Effective(own(), meta.Settings{Values: map[string]json.RawMessage{Key: b}})
		if v.Waits.Replicas < 1 || v.Waits.Timeout < 0 || v.Acknowledge.Timeout <= 0 || v.Acknowledge.Replicas < 0 ||
			v.Retention.Age < 0 {
			t.Errorf("%s: %+v", b, v)
		}
		for _, d := range Definitions() { // every value that a session sees can also be set
			x := d.get(v)
			if d.Type == sql.VarUint {
				if n, ok := x.Uint64(); !ok || n > d.Max {
					t.Errorf("%s is %v", d.Name, x)
				}
			}
		}
	})
}
