package cluster

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/raftlog/folder"
	"kingbus/internal/raftlog/peer"
)

// TestWireJSON compares the JSON messages between nodes with their golden bytes, because other
// versions of kingbus read and write the same messages.
func TestWireJSON(t *testing.T) {
	for want, v := range map[string]any{
		`{"name":"n1","address":"a:1","max_format":1,"leader":"5","first":2,"last":9,"applied":8,` +
			`"received":0}`: report{
			Name: "n1", Address: "a:1", MaxFormat: 1, Leader: 5, First: 2, Last: 9, Applied: 8},
		`{"name":"n1","address":"a:1","max_format":1,"leader":"0","first":2,"last":9,"applied":8,"full":true,` +
			`"installing":{"done":1,"total":2,"seconds":0.5},"received":0,"extra":{"needs":3}}`: report{
			Name: "n1", Address: "a:1", MaxFormat: 1, First: 2, Last: 9, Applied: 8, Full: true,
			Installing: &Progress{Done: 1, Total: 2, Seconds: 0.5},
			Extra:      json.RawMessage(`{"needs":3}`)},
		`{"last":9,"last_term":2,"applied":8,"to":20}`: fetchRequest{
			Last: 9, LastTerm: 2, Applied: 8, To: 20,
		},
		`{"last":0,"last_term":0,"applied":8,"to":9,"exactly":true}`: fetchRequest{Applied: 8, To: 9, Exactly: true},
		`{"from":10,"anew":true,"prev_term":2,"bytes":1000}`: fetchAnswer{
			From: 10, Anew: true, PrevTerm: 2, Bytes: 1000,
		},
		`{"from":0,"anew":false,"prev_term":0,"bytes":0,"error":"no"}`: fetchAnswer{Error: "no"},
		`{"do":"add","name":"n4","address":"d:1"}`:                     question{Do: "add", Name: "n4", Address: "d:1"},
		`{"do":"digest","from":2,"to":9}`:                              question{Do: "digest", From: 2, To: 9},
		`{}`:                                                           reply{},
		`{"error":"no","code":"behind"}`:                               reply{Error: "no", Code: "behind"},
		`{"digests":[{"from":2,"to":9,"sum":"00ff"}],"entry":9,"first":2,"snapshot":"AQI="}`: reply{
			Digests: []Digest{{2, 9, "00ff"}}, Entry: 9, First: 2, Snapshot: []byte{1, 2},
		},
		`{"request":"7","member":{"raft_id":"9","name":"n3","address":"c:1"}}`: change{
			Request: 7, Member: Member{ID: 9, Name: "n3", Address: "c:1"},
		},
		`{"request":"7","member":{"raft_id":"9","name":"","address":""},"format":2}`: change{
			Request: 7, Member: Member{ID: 9}, Format: 2,
		},
	} {
		got, err := json.Marshal(v)
		if err != nil || string(got) != want {
			t.Errorf("%T is\n%s, %v, want\n%s", v, got, err, want)
		}
		back := reflect.New(reflect.TypeOf(v))
		if err := json.Unmarshal([]byte(want), back.Interface()); err != nil ||
			!reflect.DeepEqual(back.Elem().Interface(), v) {
			t.Errorf("%s became %+v, %v", want, back.Elem(), err)
		}
		// A newer node may send additional fields.
		more := strings.TrimSuffix(want, "}") + `,"tomorrow":{"x":[1]}}`
		if want == "{}" {
			more = `{"tomorrow":1}`
		}
		if err := json.Unmarshal([]byte(more), reflect.New(reflect.TypeOf(v)).Interface()); err != nil {
			t.Errorf("%s: %v", more, err)
		}
	}
}

// TestPages: the pages of docs/format name all fields and codes.
func TestPages(t *testing.T) {
	for page, what := range map[string][]any{
		"peer.md": {
			peer.Hello{}, peer.Refusal{}, report{}, Progress{}, fetchRequest{}, fetchAnswer{}, question{}, reply{},
			Digest{},
		},
		"entry.md": {change{}},
	} {
		b, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "format", page))
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, v := range what {
			of := reflect.TypeOf(v)
			for i := range of.NumField() {
				name, _, _ := strings.Cut(of.Field(i).Tag.Get("json"), ",")
				names = append(names, name)
			}
		}
		if page == "peer.md" {
			names = append(names, refusedRemoved, refusedCluster, refusedNode, refusedFormat)
			names = slices.AppendSeq(names, maps.Keys(coded))
		}
		for _, name := range names {
			if !bytes.Contains(b, []byte("`"+name+"`")) {
				t.Errorf("%s does not mention %q", page, name)
			}
		}
	}
}

// roundTrip checks that a parsed message can be encoded again, and has the same meaning then.
func roundTrip[T any](t *testing.T, b []byte) (v T, ok bool) {
	if json.Unmarshal(b, &v) != nil {
		return v, false
	}
	one, err := json.Marshal(v)
	if err != nil {
		t.Fatalf("%s cannot be written again: %v", b, err)
	}
	var back T
	if err := json.Unmarshal(one, &back); err != nil {
		t.Fatalf("%s became %s: %v", b, one, err)
	}
	two, err := json.Marshal(back)
	if err != nil || !bytes.Equal(one, two) {
		t.Fatalf("%s became %s, and that %s: %v", b, one, two, err)
	}
	return v, true
}

// FuzzReport: a report may change only what is known about its sender.
func FuzzReport(f *testing.F) {
	f.Add(
		[]byte(
			`{"name":"n1","address":"a:1","max_format":1,"leader":"5","first":2,"last":9,"applied":8,` +
				`"full":true,"installing":{"done":1,"total":2,"seconds":0.5},"extra":{"needs":3}}`,
		),
	)
	f.Add([]byte(`{"addresses":{"5":""},"extra":null,"installing":null}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, ok := roundTrip[report](t, b)
		if !ok {
			return
		}
		p := &peers{
			n:         &Node{},
			reports:   map[uint64]receivedReport{},
			senders:   map[uint64]*sender{3: {}},
			announced: map[uint64]string{},
		}
		p.takeReport(3, nil, r)
		p.takeReport(4, nil, r) // a node that is not a member
		if len(p.reports) != 1 {
			t.Fatalf("%s: %+v", b, p.reports)
		}
		if extra := p.reports[3].Extra; len(extra) > 0 && !json.Valid(extra) {
			t.Fatalf("%s: extra %q", b, extra)
		}
	})
}

// FuzzQuestion parses requests and answers of calls and fetches.
func FuzzQuestion(f *testing.F) {
	f.Add([]byte(`{"do":"digest","from":2,"to":9}`))
	f.Add([]byte(`{"digests":[{"from":2,"to":9,"sum":"00ff"}],"entry":9,"first":2,"snapshot":"AQI=","term":3}`))
	f.Add([]byte(`{"last":9,"last_term":2,"applied":8,"to":20}`))
	f.Add([]byte(`{"from":10,"anew":true,"prev_term":2,"bytes":1000}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		roundTrip[question](t, b)
		roundTrip[fetchRequest](t, b)
		roundTrip[fetchAnswer](t, b)
		if r, ok := roundTrip[reply](t, b); ok {
			_, _ = folder.DecodeCheckpoint(r.Snapshot) // no input may cause a panic
		}
	})
}
