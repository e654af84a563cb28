package roster

import (
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

const someUUID = "aaaaaaaa-1111-2222-3333-444444444444"

// TestReasons: all lists keep the same rules, and the stored forms of the releases.
func TestReasons(t *testing.T) {
	copying, crash := Rebuild{Copy: "x", CopyStarted: 2}, health.RelaxedCrash{ID: "a"}
	const about, copied = `"uuid":"` + someUUID + `"`, `"copy":"x","copy_started":2`
	tested := []string{
		checkReason(t, unsynced, Unsynced{ID: "a", UUID: someUUID, Started: 1},
			Unsynced{"a", someUUID, 1, copying}, `[{"id":"a",`+about+`,"started":1,`+copied+`}]`),
		checkReason(t, relaxed, Relaxed{UUID: someUUID, Crash: crash},
			Relaxed{UUID: someUUID, Crash: crash, Rebuild: Rebuild{copying.Copy, copying.CopyStarted, 3}},
			`[{`+about+`,"crash":{"id":"a"},`+copied+`,"copy_files":3}]`),
		checkReason(t, partial, Partial{ID: "a", UUID: someUUID, User: "u"},
			Partial{"a", someUUID, "u", copying}, `[{"id":"a",`+about+`,"user":"u",`+copied+`}]`),
		checkReason(t, filtered, Filtered{ID: "a", UUID: someUUID, Filter: "f"},
			Filtered{"a", someUUID, "f", "", copying}, `[{"id":"a",`+about+`,"filter":"f",`+copied+`}]`),
		checkReason(t, hidden, Hidden{UUID: someUUID, GTID: "a"},
			Hidden{someUUID, "a", "f", 4}, `[{`+about+`,"gtid":"a","file":"f","pos":4}]`),
	}
	tested = append(tested, differing.key) // its records are about pairs: see TestDifferences in admin
	if len(tested) != len(reasons) {
		t.Errorf("of %d reasons, only %v are tested", len(reasons), tested)
	}
}

// checkReason gets two records of one server that differ only in details, and the stored form of the later one.
func checkReason[T record](t *testing.T, x reason[T], earlier, later T, stored string) string {
	t.Run(x.key, func(t *testing.T) {
		var none T
		values := Change{x.key: json.RawMessage(stored)}
		now := Read(meta.Settings{Values: values})
		if got, _ := x.of(now, strings.ToUpper(someUUID)); !reflect.DeepEqual(got, later) ||
			now.MayDistrust() != x.gates {
			t.Errorf("read %+v; may distrust: %v", got, now.MayDistrust())
		}
		empty := Read(meta.Settings{})
		if got, err := x.swap(empty, someUUID, none, later); err != nil || string(got[x.key]) != stored {
			t.Errorf("stored %s, %v", got[x.key], err)
		}
		if _, err := x.swap(now, someUUID, earlier, none); !errors.Is(err, ErrChanged) {
			t.Errorf("removed a record that the caller has not seen: %v", err)
		}
		if got, err := x.swap(now, someUUID, earlier, later); got != nil || err != nil {
			t.Errorf("a repeated change: %v, %v", got, err)
		}
		if got, err := x.swap(now, strings.ToUpper(someUUID), later, none); err != nil || !removes(got, x.key) {
			t.Errorf("a removal: %s, %v", got, err)
		}
		ForgetServers(values)
		if values[x.key] == nil {
			t.Error("the list ends with the servers")
		}
		if x.finding != "" {
			checkAccept(t, x, values)
		}
	})
	return x.key
}

func removes(c Change, key string) bool {
	value, has := c[key]
	return has && value == nil
}

// checkAccept gets settings in which db2 has a record with the ID "a".
func checkAccept[T record](t *testing.T, x reason[T], values Change) {
	for name, tc := range map[string]struct {
		detail, promotes string
		want             error
	}{
		"the present record":   {"a", "db3", nil},
		"an earlier record":    {"b", "db3", ErrChanged},
		"during its promotion": {"a", "db2", ErrBusy},
	} {
		values[SwitchKey] = EncodeSwitch(Switch{ID: 1, To: tc.promotes, Step: StepCatchUp})
		change, found := Change{}, health.Findings{{ID: x.finding, Server: "db2", Detail: tc.detail}}
		err := x.accept(Read(meta.Settings{Values: values}), found, change)
		if !errors.Is(err, tc.want) || removes(change, x.key) != (tc.want == nil) {
			t.Errorf("%s: got %s, %v", name, change, err)
		}
	}
}

// TestRelaxedLimit: only the record of a server that is not managed makes room.
func TestRelaxedLimit(t *testing.T) {
	var all []Relaxed
	for i := range maxRelaxed {
		all = append(all, Relaxed{UUID: strconv.Itoa(i), Started: 1})
	}
	values := Change{
		formats.RelaxedKey:   meta.Encode(all),
		ServerPrefix + "db1": encodeServer(mysqlctl.Server{Name: "db1", UUID: "0"}),
	}
	full := Read(meta.Settings{Values: values})
	values[formats.RelaxedKey] = relaxed.with(full, "new", Relaxed{UUID: "new", Started: 1})
	now := Read(meta.Settings{Values: values})
	for uuid, want := range map[string]bool{"0": true, "1": false, "2": true, "new": true} {
		if got := now.Relaxed(uuid).Exists(); got != want {
			t.Errorf("%s has a record: %v", uuid, got)
		}
	}
}
