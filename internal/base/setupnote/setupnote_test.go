package setupnote

import (
	"errors"
	"os"
	"reflect"
	"testing"
)

// golden is a note of 0.10.0.
const golden = `{
  "unit": "mysql",
  "port": "3306",
  "no_handover": true,
  "files": [
    "/etc/mysql/conf.d/zz-kingbus.cnf"
  ]
}
`

func TestNotes(t *testing.T) {
	root := t.TempDir()
	if servers, schedule, err := Read(root); servers != nil || schedule != nil || err != nil {
		t.Fatalf("without notes: %v, %v, %v", servers, schedule, err)
	}
	want := Server{Unit: "mysql", Port: "3306", NoHandover: true, Files: []string{"/etc/mysql/conf.d/zz-kingbus.cnf"}}
	if err := errors.Join(want.Write(root), Schedule{NoTimer: true}.Write(root)); err != nil {
		t.Fatal(err)
	}
	path := root + Dir + "/server-mysql.json"
	before, _ := os.Stat(path)
	if text, _ := os.ReadFile(path); string(text) != golden || before.Mode() != 0o644 {
		t.Errorf("the note has the mode %v, and the text %s", before.Mode(), text)
	}
	err := want.Write(root)
	if after, _ := os.Stat(path); err != nil || !os.SameFile(before, after) {
		t.Errorf("an equal note was written again: %v", err)
	}
	servers, schedule, err := Read(root)
	if err != nil || !reflect.DeepEqual(servers, []Server{want}) || schedule == nil || !schedule.NoTimer {
		t.Errorf("got %+v, %+v, %v", servers, schedule, err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(golden)
	f.Add(golden[:20])
	f.Fuzz(func(t *testing.T, text string) {
		root := t.TempDir()
		err := errors.Join(os.MkdirAll(root+Dir, 0o700), os.WriteFile(root+Dir+"/server-x.json", []byte(text), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		if servers, _, err := Read(root); (err == nil) != (len(servers) == 1) {
			t.Errorf("got %+v, %v", servers, err)
		}
	})
}
