package schedule

import (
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

	"kingbus/internal/base/machine"
	"kingbus/internal/base/setupnote"
	"kingbus/internal/base/textfile"
	"kingbus/internal/node/archiving"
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
	// doubt and refusal are the results of a trial.
	doubt   string
	refusal error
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

// run returns the result, also as text. The password on the standard input is oddPassword.
func (x *scheduling) run(opts Options, dry bool) (Result, string, error) {
	opts.Archive = x.archive
	opts.OpenArchive = func(ctx context.Context, cfg config.Archive) (*archive.Archive, error) {
		a, _, err := archiving.FromSettings(ctx, cfg, nil)
		return a, err
	}
	opts.ReadPassword = func(file string) (string, string, error) {
		if file == "-" {
			return oddPassword, "", nil
		}
		text, err := textfile.Read(file, textfile.MaxSize)
		password, warning := textfile.Password(text, file)
		return password, warning, err
	}
	p, err := NewPlan(x.Context(), Machine{
		Root: x.root, MySQL: &machine.Owner{UID: os.Getuid(), GID: os.Getgid()}, Systemctl: x.systemctl,
		Try: func(context.Context, *machine.Owner, bool) (string, error) { return x.doubt, x.refusal },
	}, opts)
	if err != nil {
		return Result{}, "", err
	}
	if !dry {
		_, err = p.Apply(x.Context())
	}
	return p.Result, fmt.Sprintf("%+v", p.Result), err
}

func TestBucket(t *testing.T) {
	x := newScheduling(t, "s3://b/p?region=r&endpoint=http://127.0.0.1:1")
	x.put(NodeEnvironment, "HOLD_DATA_FORMAT=10\r\n"+machine.Assignment("AWS_SECRET_ACCESS_KEY", oddPassword)+"\r\n")
	s, before := Options{From: []string{"r1", "db1"}, PasswordFile: "-", Compare: true}, x.files()

	r, out, err := x.run(s, true)
	if err != nil || !r.Changed || !maps.Equal(x.files(), before) || len(x.enabled) > 1 ||
		!strings.Contains(out, "--from r1,db1") || strings.Contains(out, "r#d") || strings.Contains(out, x.key) {
		t.Fatalf("the dry run: %v\n%s", err, out)
	}
	if r, out, err = x.run(s, false); err != nil || !r.Changed || len(r.Warnings) > 0 {
		t.Fatalf("%v\n%s", err, out)
	}
	files, variables := x.files(), map[string]string{}
	for _, v := range machine.Variables(files[SettingsFile]) {
		variables[v.Name] = v.Value
	}
	if want := map[string]string{
		"KINGBUS_ARCHIVE": x.archive.URL, "KINGBUS_ARCHIVE_IDENTITY_FILE": keyFile,
		"CREATE_OPTIONS": "--from r1,db1 --password-file " + PasswordFile, "AWS_SECRET_ACCESS_KEY": oddPassword,
	}; !maps.Equal(variables, want) || files[PasswordFile] != oddPassword+"\n" || files[keyFile] != x.key+"\n" {
		t.Errorf("the files are %q", files)
	}
	for path, want := range map[string]fs.FileMode{
		Dir: 0o750, SettingsFile: 0o600, PasswordFile: 0o400, keyFile: 0o400,
	} {
		if info, err := os.Stat(x.root + path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
	if !slices.Equal(x.enabled[1:], []string{compareService, backupTimer}) {
		t.Errorf("enabled: %s", x.enabled)
	}
	for _, again := range []Options{s, {}, {Replace: []string{"all"}}} {
		if r, out, err = x.run(again, false); err != nil || r.Changed || len(r.Warnings) > 0 {
			t.Errorf("repeated with %+v: %v\n%s", again, err, out)
		}
	}
}

// TestComparesByDefault: only a new timer gets the comparison unasked, and only where it can run.
func TestComparesByDefault(t *testing.T) {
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
		r, out, err := x.run(Options{From: []string{"r1"}, PasswordFile: "-", CompareIfNew: !c.flagGiven}, false)
		if err != nil || len(r.Warnings) > 0 || slices.Contains(x.enabled, compareService) != c.want {
			t.Errorf("%s: %v, and %s are enabled\n%s", name, err, x.enabled, out)
		}
	}
}

// TestExistingSite has the files of the playbook of 0.8.0, with an operator's own lines.
func TestExistingSite(t *testing.T) {
	x := newScheduling(t, "file:///srv/archive")
	const settings = "# BEGIN ANSIBLE MANAGED BLOCK\nKINGBUS_ARCHIVE=\"file:///srv/archive\"\n" +
		"KINGBUS_ARCHIVE_IDENTITY_FILE=/etc/kingbus-backup/archive.key\n" +
		"CREATE_OPTIONS=\"--from db1,r1 --password-file /etc/kingbus-backup/backup.pw --copy-bandwidth 5MB\"\n" +
		"# END ANSIBLE MANAGED BLOCK\nTEST_OPTIONS=--catch-up"
	x.put(SettingsFile, settings)
	x.put(keyFile, x.key)
	x.put(PasswordFile, "old")
	x.put(archiveConf, "[Service]\nReadWritePaths=/mnt/work /srv/archive\nSupplementaryGroups=kingbus-archive\n")
	x.enabled = append(x.enabled, backupTimer)
	want, moved := x.files(), []string{"db1", "r2"}
	step := func(s Options, changed bool, warnings ...string) {
		t.Helper()
		r, out, err := x.run(s, false)
		if err != nil || r.Changed != changed || !slices.EqualFunc(r.Warnings, warnings, strings.Contains) {
			t.Fatalf("%v\n%s", err, out)
		}
		if got := x.files(); !maps.Equal(got, want) {
			t.Fatalf("the files are %q, want %q", got, want)
		}
	}
	step(Options{From: []string{"db1", "r1"}, Replace: []string{"all"}}, false)
	step(Options{From: moved, PasswordFile: "-"}, false, "--replace password", "--replace from")

	want[SettingsFile], want[SettingsFile+"~"] = strings.Replace(settings, "r1", "r2", 1), settings
	step(Options{From: moved, PasswordFile: "-", Replace: []string{"from"}}, true, "--replace password")
	want[PasswordFile], want[PasswordFile+"~"] = oddPassword+"\n", "old"
	step(Options{PasswordFile: "-", Replace: []string{"password"}}, true)

	want[SettingsFile] += "\nCREATE_OPTIONS=--from=own"
	x.put(SettingsFile, want[SettingsFile])
	step(Options{From: moved, Replace: []string{"all"}}, false, "again in line 7")
}

var errDenied = errors.New("the login was denied")

// TestFollowsCluster: the timer names servers only while the operator wants that.
func TestFollowsCluster(t *testing.T) {
	x := newScheduling(t, "file:///srv/archive")
	const login = "--password-file " + PasswordFile
	for _, c := range []struct {
		s    Options
		want string
	}{
		{Options{PasswordFile: "-"}, login},
		{Options{From: []string{"r1"}, Replace: []string{"from"}}, "--from r1 " + login},
		{Options{Replace: []string{"all"}}, "--from r1 " + login},
		{Options{Replace: []string{"from"}}, login},
	} {
		r, out, err := x.run(c.s, false)
		got := x.files()[SettingsFile]
		if err != nil || len(r.Warnings) > 0 || !strings.Contains(got, machine.Assignment("CREATE_OPTIONS", c.want)) {
			t.Fatalf("want %q, got %v\n%s%s", c.want, err, got, out)
		}
	}
}

// TestTrial: a refused password does not replace the one that works, and no response is no success.
func TestTrial(t *testing.T) {
	x := newScheduling(t, "file:///srv/archive")
	x.doubt = "warning: r1 is down\n"
	r, out, err := x.run(Options{PasswordFile: "-"}, false)
	if err != nil || !slices.Equal(r.Warnings, []string{"r1 is down"}) {
		t.Fatalf("%v, %q\n%s", err, r.Warnings, out)
	}
	wrong := Options{PasswordFile: x.put("/pw", "wrong"), Replace: []string{"password"}}
	x.refusal = errDenied
	before := x.files()
	if _, _, err = x.run(wrong, false); err == nil || !maps.Equal(x.files(), before) {
		t.Errorf("%v, and the files are %q", err, x.files())
	}
}

func TestDirectory(t *testing.T) {
	x := newScheduling(t, `file:///srv/100%25 "a"`)
	x.put(`/srv/100% "a"/x`, "")
	_, out, err := x.run(Options{From: []string{"[::1]:3306"}, PasswordFile: "-", NoEnable: true}, false)
	got := x.files()[archiveConf]
	if err != nil || got != "[Service]\n"+`ReadWritePaths="/srv/100%% \"a\""`+"\n" || len(x.enabled) > 1 {
		t.Errorf("%q, %v\n%s", got, err, out)
	}
}

func TestObstacles(t *testing.T) {
	for want, change := range map[string]func(*scheduling, *Options){
		"has no timer yet":      func(_ *scheduling, s *Options) { s.From, s.Replace = nil, []string{"password"} },
		"line 2 is no":          func(x *scheduling, s *Options) { s.EnvironmentFile = x.put("/env", "A=1\nB") },
		"login was denied":      func(x *scheduling, _ *Options) { x.refusal = errDenied },
		"without a line break":  func(x *scheduling, s *Options) { s.PasswordFile = x.put("/pw", "a\nb") },
		"not UTF-8":             func(x *scheduling, s *Options) { s.EnvironmentFile = x.put("/env", "A=caf\xe9") },
		"--unencrypted":         func(x *scheduling, _ *Options) { x.archive.IdentityFile = "" },
		"archive-identity-file": func(x *scheduling, _ *Options) { x.put("/etc/kingbus/archive.key", "no key") },
		"mount the archive":     func(x *scheduling, _ *Options) { x.archive.URL = "file:///srv/none" },
		"systemd hides":         func(x *scheduling, _ *Options) { x.archive.URL = "file:///home/archive" },
		"Leave out --compare":   func(x *scheduling, _ *Options) { x.enabled = nil },
		"more than 1000 variables": func(x *scheduling, s *Options) {
			s.EnvironmentFile = x.put("/env", strings.Repeat("A=1\n", maxVariables+1))
		},
	} {
		x := newScheduling(t, "file:///srv/archive")
		s := Options{From: []string{"r1"}, PasswordFile: "-", Compare: true}
		change(x, &s)
		before := x.files()
		_, _, err := x.run(s, false)
		if err == nil || !strings.Contains(err.Error(), want) || !maps.Equal(x.files(), before) || len(x.enabled) > 1 {
			t.Errorf("want %q and no change, got %v", want, err)
		}
	}
}

func TestKey(t *testing.T) {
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
		r, _, err := x.run(Options{From: []string{"r1"}, PasswordFile: "-"}, false)
		if r.Changed != fits || !fits && !strings.Contains(fmt.Sprint(err), "does not open the archive") {
			t.Errorf("the key fits: %t; got %+v, %v", fits, r, err)
		}
	}
}
