package binlogs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/setupnote"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// scheduling is a machine in a directory. `make deb-check` runs the command under systemd.
type scheduling struct {
	*testing.T
	root, key string
	archive   config.Archive
	enabled   []string
}

const (
	oddPassword = `p"a\s$s w'o%r#d`
	archiveConf = "/etc/systemd/system/kingbus-backup.service.d/archive.conf"
)

func newScheduling(t *testing.T, address string) *scheduling {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	x := &scheduling{T: t, root: t.TempDir(), key: key.String(), enabled: []string{"kingbus.service"}}
	x.archive = config.Archive{URL: address, IdentityFile: x.put("/etc/kingbus/archive.key", x.key+"\r\n")}
	x.put("/srv/archive/cluster/x", "")
	return x
}

func (x *scheduling) put(path, text string) string {
	if err := (machine.File{Path: x.root + path, Text: text, Mode: 0o600}).Write(); err != nil {
		x.Fatal(err)
	}
	return x.root + path
}

func (x *scheduling) files() map[string]string {
	all := map[string]string{}
	_ = filepath.WalkDir(x.root, func(path string, _ fs.DirEntry, _ error) error {
		if text, err := os.ReadFile(path); err == nil && !strings.Contains(path, setupnote.Dir) {
			all[strings.TrimPrefix(path, x.root)] = string(text)
		}
		return nil
	})
	return all
}

func (x *scheduling) systemctl(_ context.Context, args ...string) (string, error) {
	unit := args[len(args)-1]
	if args[0] == "enable" {
		x.enabled = append(x.enabled, unit)
	}
	if slices.Contains(x.enabled, unit) {
		return "LoadState=loaded\nActiveState=active\nUnitFileState=enabled", nil
	}
	return "LoadState=loaded\nActiveState=inactive\nUnitFileState=disabled", nil
}

// run returns the result, and all output.
func (x *scheduling) run(s schedule, dry bool) (Scheduled, string, error) {
	var out bytes.Buffer
	s.p = cli.Process{Stdin: strings.NewReader(oddPassword + "\n"), Stdout: &out, Stderr: &out}
	s.root, s.systemctl, s.mysql = x.root, x.systemctl, &machine.Owner{UID: os.Getuid(), GID: os.Getgid()}
	if s.try == nil {
		s.try = func(context.Context) (string, error) { return "", nil }
	}
	err := s.checkFlags()
	if err == nil {
		err = s.run(x.Context(), x.archive, cli.TextTo(&out), dry)
	}
	return s.result, out.String(), err
}

func TestScheduleBucket(t *testing.T) {
	x := newScheduling(t, "s3://b/p?region=r&endpoint=http://127.0.0.1:1")
	x.put(nodeEnvironment, "HOLD_DATA_FORMAT=10\r\n"+machine.Assignment("AWS_SECRET_ACCESS_KEY", oddPassword)+"\r\n")
	s, before := schedule{from: []string{"r1", "db1"}, passwordFile: "-", compare: true}, x.files()

	r, out, err := x.run(s, true)
	if err != nil || !r.Changed || !maps.Equal(x.files(), before) || len(x.enabled) > 1 ||
		!strings.Contains(out, "--from r1,db1") || strings.Contains(out, "r#d") || strings.Contains(out, x.key) {
		t.Fatalf("the dry run: %v\n%s", err, out)
	}
	if r, out, err = x.run(s, false); err != nil || !r.Changed || len(r.Warnings) > 0 {
		t.Fatalf("%v\n%s", err, out)
	}
	files, variables := x.files(), map[string]string{}
	for _, v := range machine.Variables(files[scheduleSettings]) {
		variables[v.Name] = v.Value
	}
	if want := map[string]string{
		"KINGBUS_ARCHIVE": x.archive.URL, "KINGBUS_ARCHIVE_IDENTITY_FILE": scheduleKey,
		"CREATE_OPTIONS": "--from r1,db1 --password-file " + schedulePassword, "AWS_SECRET_ACCESS_KEY": oddPassword,
	}; !maps.Equal(variables, want) || files[schedulePassword] != oddPassword+"\n" || files[scheduleKey] != x.key+"\n" {
		t.Errorf("the files are %q", files)
	}
	for path, want := range map[string]fs.FileMode{
		scheduleDir: 0o750, scheduleSettings: 0o600, schedulePassword: 0o400, scheduleKey: 0o400,
	} {
		if info, err := os.Stat(x.root + path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
	if !slices.Equal(x.enabled[1:], []string{compareService, backupTimer}) {
		t.Errorf("enabled: %s", x.enabled)
	}
	for _, again := range []schedule{s, {}, {replace: []string{"all"}}} {
		if r, out, err = x.run(again, false); err != nil || r.Changed || len(r.Warnings) > 0 {
			t.Errorf("repeated with %+v: %v\n%s", again, err, out)
		}
	}
}

// TestScheduleComparesByDefault: only a new timer gets the comparison unasked, and only where it can run.
func TestScheduleComparesByDefault(t *testing.T) {
	for name, c := range map[string]struct {
		enabled   []string
		flagGiven bool
		want      bool
	}{
		"a new timer":       {enabled: []string{"kingbus.service"}, want: true},
		"--compare=false":   {enabled: []string{"kingbus.service"}, flagGiven: true},
		"an existing timer": {enabled: []string{"kingbus.service", backupTimer}},
		"no node":           {},
	} {
		x := newScheduling(t, "file:///srv/archive")
		x.enabled = c.enabled
		r, out, err := x.run(schedule{from: []string{"r1"}, passwordFile: "-", compareIfNew: !c.flagGiven}, false)
		if err != nil || len(r.Warnings) > 0 || slices.Contains(x.enabled, compareService) != c.want {
			t.Errorf("%s: %v, and %s are enabled\n%s", name, err, x.enabled, out)
		}
	}
}

// TestScheduleExistingSite has the files of the playbook of 0.8.0, with an operator's own lines.
func TestScheduleExistingSite(t *testing.T) {
	x := newScheduling(t, "file:///srv/archive")
	const settings = "# BEGIN ANSIBLE MANAGED BLOCK\nKINGBUS_ARCHIVE=\"file:///srv/archive\"\n" +
		"KINGBUS_ARCHIVE_IDENTITY_FILE=/etc/kingbus-backup/archive.key\n" +
		"CREATE_OPTIONS=\"--from db1,r1 --password-file /etc/kingbus-backup/backup.pw --copy-bandwidth 5MB\"\n" +
		"# END ANSIBLE MANAGED BLOCK\nTEST_OPTIONS=--catch-up"
	x.put(scheduleSettings, settings)
	x.put(scheduleKey, x.key)
	x.put(schedulePassword, "old")
	x.put(archiveConf, "[Service]\nReadWritePaths=/mnt/work /srv/archive\nSupplementaryGroups=kingbus-archive\n")
	x.enabled = append(x.enabled, backupTimer)
	want, moved := x.files(), []string{"db1", "r2"}
	step := func(s schedule, changed bool, warnings ...string) {
		t.Helper()
		r, out, err := x.run(s, false)
		if err != nil || r.Changed != changed || !slices.EqualFunc(r.Warnings, warnings, strings.Contains) {
			t.Fatalf("%v\n%s", err, out)
		}
		if got := x.files(); !maps.Equal(got, want) {
			t.Fatalf("the files are %q, want %q", got, want)
		}
	}
	step(schedule{from: []string{"db1", "r1"}, replace: []string{"all"}}, false)
	step(schedule{from: moved, passwordFile: "-"}, false, "--replace password", "--replace from")

	want[scheduleSettings], want[scheduleSettings+"~"] = strings.Replace(settings, "r1", "r2", 1), settings
	step(schedule{from: moved, passwordFile: "-", replace: []string{"from"}}, true, "--replace password")
	want[schedulePassword], want[schedulePassword+"~"] = oddPassword+"\n", "old"
	step(schedule{passwordFile: "-", replace: []string{"password"}}, true)

	want[scheduleSettings] += "\nCREATE_OPTIONS=--from=own"
	x.put(scheduleSettings, want[scheduleSettings])
	step(schedule{from: moved, replace: []string{"all"}}, false, "again in line 7")
}

func deniedTrial(context.Context) (string, error) { return "", errors.New("Access denied") }

// TestScheduleFollowsCluster: the timer names servers only while the operator wants that.
func TestScheduleFollowsCluster(t *testing.T) {
	x := newScheduling(t, "file:///srv/archive")
	const login = "--password-file " + schedulePassword
	for _, c := range []struct {
		s    schedule
		want string
	}{
		{schedule{passwordFile: "-"}, login},
		{schedule{from: []string{"r1"}, replace: []string{"from"}}, "--from r1 " + login},
		{schedule{replace: []string{"all"}}, "--from r1 " + login},
		{schedule{replace: []string{"from"}}, login},
	} {
		r, out, err := x.run(c.s, false)
		got := x.files()[scheduleSettings]
		if err != nil || len(r.Warnings) > 0 || !strings.Contains(got, machine.Assignment("CREATE_OPTIONS", c.want)) {
			t.Fatalf("want %q, got %v\n%s%s", c.want, err, got, out)
		}
	}
}

// TestScheduleTrial: a refused password does not replace the one that works, and no response is no success.
func TestScheduleTrial(t *testing.T) {
	x := newScheduling(t, "file:///srv/archive")
	silent := func(context.Context) (string, error) { return "warning: r1 is down\n", nil }
	r, out, err := x.run(schedule{passwordFile: "-", try: silent}, false)
	if err != nil || !slices.Equal(r.Warnings, []string{"r1 is down"}) || !strings.Contains(out, "it is unknown") {
		t.Fatalf("%v, %q\n%s", err, r.Warnings, out)
	}
	wrong := schedule{passwordFile: x.put("/pw", "wrong"), replace: []string{"password"}, try: deniedTrial}
	before := x.files()
	if _, _, err = x.run(wrong, false); err == nil || !maps.Equal(x.files(), before) {
		t.Errorf("%v, and the files are %q", err, x.files())
	}
}

func TestScheduleDirectory(t *testing.T) {
	x := newScheduling(t, `file:///srv/100%25 "a"`)
	x.put(`/srv/100% "a"/x`, "")
	_, out, err := x.run(schedule{from: []string{"[::1]:3306"}, passwordFile: "-", noEnable: true}, false)
	got := x.files()[archiveConf]
	if err != nil || got != "[Service]\n"+`ReadWritePaths="/srv/100%% \"a\""`+"\n" || len(x.enabled) > 1 {
		t.Errorf("%q, %v\n%s", got, err, out)
	}
}

func TestScheduleObstacles(t *testing.T) {
	for want, change := range map[string]func(*scheduling, *schedule){
		"has no timer yet":      func(_ *scheduling, s *schedule) { s.from, s.replace = nil, []string{"password"} },
		"line 2 is no":          func(x *scheduling, s *schedule) { s.environmentFile = x.put("/env", "A=1\nB") },
		"Access denied":         func(_ *scheduling, s *schedule) { s.try = deniedTrial },
		"without blanks":        func(_ *scheduling, s *schedule) { s.from = []string{"a b=r1"} },
		"--replace needs":       func(_ *scheduling, s *schedule) { s.replace = []string{"key"} },
		"no terminal":           func(_ *scheduling, s *schedule) { s.passwordFile = "" },
		"without a line break":  func(x *scheduling, s *schedule) { s.passwordFile = x.put("/pw", "a\nb") },
		"not UTF-8":             func(x *scheduling, s *schedule) { s.environmentFile = x.put("/env", "A=caf\xe9") },
		"--unencrypted":         func(x *scheduling, _ *schedule) { x.archive.IdentityFile = "" },
		"archive-identity-file": func(x *scheduling, _ *schedule) { x.put("/etc/kingbus/archive.key", "no key") },
		"mount the archive":     func(x *scheduling, _ *schedule) { x.archive.URL = "file:///srv/none" },
		"systemd hides":         func(x *scheduling, _ *schedule) { x.archive.URL = "file:///home/archive" },
		"Leave out --compare":   func(x *scheduling, _ *schedule) { x.enabled = nil },
	} {
		x, s := newScheduling(
			t,
			"file:///srv/archive",
		), schedule{
			from:         []string{"r1"},
			passwordFile: "-",
			compare:      true,
		}
		change(x, &s)
		before := x.files()
		_, _, err := x.run(s, false)
		if err == nil || !strings.Contains(err.Error(), want) || !maps.Equal(x.files(), before) || len(x.enabled) > 1 {
			t.Errorf("want %q and no change, got %v", want, err)
		}
	}
}

func TestScheduleKey(t *testing.T) {
	for _, fits := range []bool{true, false} {
		x := newScheduling(t, "file:///srv/archive")
		key, _ := age.GenerateX25519Identity()
		if fits {
			key, _ = age.ParseX25519Identity(x.key)
		}
		a := archive.New(archive.Config{
			Store: store.Folder(x.root + "/srv/archive"), Recipients: []age.Recipient{key.Recipient()},
		})
		if err := a.Save(t.Context(), archive.Writer{Generation: 1, Node: "n1"}, archive.Saved{}); err != nil {
			t.Fatal(err)
		}
		r, _, err := x.run(schedule{from: []string{"r1"}, passwordFile: "-"}, false)
		if r.Changed != fits || !fits && !strings.Contains(fmt.Sprint(err), "does not open the archive") {
			t.Errorf("the key fits: %t; got %+v, %v", fits, r, err)
		}
	}
}
