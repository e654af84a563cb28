package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

var fromOption = regexp.MustCompile(`(?:^|\s)--from(?:=|\s+)(\S+)`)

func (p *Plan) warn(format string, args ...any) {
	p.Result.Warnings = append(p.Result.Warnings, fmt.Sprintf(format, args...))
}

// mayReplace reports whether --replace names a part. If not, it warns of the difference.
func (p *Plan) mayReplace(part, difference string) bool {
	if slices.Contains(p.opts.Replace, part) || slices.Contains(p.opts.Replace, "all") {
		return true
	}
	p.warn("%s, and stays as it is. To change that, give --replace %s", difference, part)
	return false
}

// existing returns the text of a file, or nil if there is none.
func (p *Plan) existing(path string) (*string, error) {
	f, err := machine.ReadFile(p.on.Root + path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // a missing file is the usual case
	}
	return &f.Text, err
}

// planFile notes the state of a file, and writes f.Text unless old has it. shown is that text without secrets.
func (p *Plan) planFile(f machine.File, old *string, differs bool, shown string) {
	file := File{Path: f.Path, State: "created", Text: shown}
	f.Path = p.on.Root + f.Path
	switch {
	case old == nil:
		p.writes = append(p.writes, f)
	case *old != f.Text:
		file.State = "replaced"
		p.writes = append(p.writes, machine.File{Path: f.Path + "~", Text: *old, Mode: 0o600}, f)
	case differs:
		file.State, file.Text = "kept", ""
	default:
		file.State, file.Text = "unchanged", ""
	}
	p.Result.Files = append(p.Result.Files, file)
}

// planWhole plans a file that is replaced as a whole. fits reports whether another text means the same.
func (p *Plan) planWhole(f machine.File, part, what, shown string, fits func(old string) bool) error {
	old, err := p.existing(f.Path)
	if err != nil {
		return err
	}
	differs := old != nil && !fits(*old)
	if old != nil && (!differs || !p.mayReplace(part, f.Path+" has another "+what)) {
		f.Text = *old
	}
	p.planFile(f, old, differs, shown)
	return nil
}

// planSecret plans a file that only the service may read. meaning is how kingbus reads its text.
func (p *Plan) planSecret(path, secret, part, what string, meaning func(string) string) error {
	if info, err := os.Stat(p.on.Root + path); err == nil {
		owner, _ := info.Sys().(*syscall.Stat_t)
		if int(owner.Uid) != p.on.MySQL.UID && info.Mode()&0o044 == 0 {
			p.warn("the service cannot read %s: run `chown mysql %[1]s`", path)
		}
	}
	f := machine.File{Path: path, Text: strings.TrimRight(secret, "\n") + "\n", Mode: 0o400, Owner: p.on.MySQL}
	return p.planWhole(f, part, what, "", func(old string) bool {
		text, err := textfile.ReadAll(strings.NewReader(old), path, textfile.MaxSize)
		return err == nil && meaning(text) == meaning(secret)
	})
}

func (p *Plan) planFiles(ctx context.Context, cfg config.Archive) error {
	opened, err := p.opts.OpenArchive(ctx, cfg)
	if err != nil {
		return &UsageError{err}
	}
	key, _, err := cfg.ReadIdentities()
	if err != nil {
		return err
	}
	if key == "" && !p.opts.Unencrypted {
		return refuse("the test of a backup needs the archive's key: give --archive-identity-file. For an " +
			"archive without encryption, give --unencrypted")
	}
	if key != "" {
		if err := p.checkKey(ctx, store.Dir(cfg.URL), opened); err != nil {
			return err
		}
		err = p.planSecret(keyFile, key, "archive", "key", func(text string) string {
			return strings.TrimSpace(textfile.Trim(text))
		})
	}
	// The settings come last, because the service does not start without them.
	return errors.Join(err, p.planPassword(), p.planDropIn(store.Dir(cfg.URL)), p.planSettings(cfg))
}

// checkKey refuses a key that is known not to fit. It does not ask a bucket, because only the service has its login.
func (p *Plan) checkKey(ctx context.Context, dir string, opened *archive.Archive) error {
	if dir == "" {
		return nil
	}
	folder := archive.New(archive.Config{Store: store.Folder(p.on.Root + dir)})
	needed, _ := folder.PresentKeys(ctx) // on an NFS share, root may not be allowed to read
	if len(needed) > 0 && !archive.ShareKey(needed, opened.IdentityIDs()) {
		return refuse("the key does not open the archive: give --archive-identity-file with the private key "+
			"whose public key ends with %s", strings.Join(needed, " or "))
	}
	return nil
}

func (p *Plan) planPassword() error {
	file := p.opts.PasswordFile
	if _, err := os.Stat(p.on.Root + PasswordFile); err == nil && file == "" {
		file = p.on.Root + PasswordFile
	}
	password, warning, err := p.opts.ReadPassword(file)
	if err != nil {
		return err
	}
	if warning != "" {
		p.warn("%s", warning)
	}
	if strings.Contains(password, "\n") { // the unit of the comparison passes the file as standard input
		if p.opts.Compare {
			return refuse("--compare needs a password without a line break")
		}
		p.opts.CompareIfNew = false
	}
	return p.planSecret(PasswordFile, password, "password", "password", func(text string) string {
		password, _ := textfile.Password(text, "")
		return password
	})
}

// planDropIn lets the service write into the archive's directory. dir is "" for a bucket.
func (p *Plan) planDropIn(dir string) error {
	f := machine.File{Path: machine.DropIn("kingbus-backup", "archive.conf"), Mode: 0o644}
	if dir == "" {
		if old, _ := p.existing(f.Path); old != nil {
			p.warn("the archive is a bucket, so remove %s. The service fails once that directory is gone", f.Path)
		}
		return nil
	}
	if strings.ContainsFunc(dir, unicode.IsControl) || !utf8.ValidString(dir) {
		return refuse("--archive: a unit cannot name the directory %q", dir)
	}
	path := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(dir)
	f.Text = "[Service]\nReadWritePaths=\"" + path + "\"\n"
	named := regexp.MustCompile(`(?m)^\s*ReadWritePaths\s*=(.*[\s"])?-?` +
		regexp.QuoteMeta(strings.TrimRight(path, "/")) + `/?("|\s|$)`)
	if old, _ := p.existing(f.Path); old == nil || !named.MatchString(*old) { // else the site has arranged the access
		group, err := p.groupFor(dir)
		if err != nil {
			return err
		}
		if group != "" {
			f.Text += "SupplementaryGroups=" + group + "\n"
		}
	}
	return p.planWhole(f, "archive", "directory", f.Text, named.MatchString)
}

// groupFor returns the group with which the user mysql can write into a directory, or "" if it needs none.
func (p *Plan) groupFor(dir string) (string, error) {
	if err := machine.CheckVisible("--archive", dir); err != nil {
		return "", &UsageError{err}
	}
	info, err := os.Stat(p.on.Root + dir)
	if err != nil {
		return "", fmt.Errorf("%w: mount the archive on this machine first", err)
	}
	const advice = "Check that it is mounted, and give it to a group: see docs/archive.md#a-directory"
	owner, _ := info.Sys().(*syscall.Stat_t)
	gid, mode := int(owner.Gid), info.Mode().Perm()
	switch shared := mode&0o070 == 0o070; {
	case shared && gid != 0 && gid != p.on.MySQL.GID:
		group, err := user.LookupGroupId(strconv.Itoa(gid))
		if err != nil {
			return "", fmt.Errorf("this machine lacks the group of %s: run `groupadd --gid %d kingbus-archive`",
				dir, gid)
		}
		return group.Name, nil
	case shared, mode&0o007 == 0o007, int(owner.Uid) == p.on.MySQL.UID: // with an ACL, the group's bits are its mask
		return "", nil
	}
	return "", fmt.Errorf("the user mysql cannot write into %s. %s", dir, advice)
}

// wantedVariable is a variable of backup.env.
type wantedVariable struct {
	name, value string
	// part is its name in --replace.
	part string
}

// update returns the value that replaces an old one. Of the options, only the servers change.
func (p *Plan) update(w wantedVariable, old string) string {
	if w.part != "from" {
		return w.value
	}
	from := strings.Join(p.opts.From, ",")
	switch m := fromOption.FindStringSubmatchIndex(old); {
	case from == "":
		return strings.TrimSpace(fromOption.ReplaceAllString(old, ""))
	case m != nil:
		return old[:m[2]] + from + old[m[3]:]
	case strings.Contains(old, "--password-file"):
		return "--from " + from + " " + old
	}
	return strings.TrimSpace(w.value + " " + old)
}

// maxVariables limits the variables that are copied into backup.env, because each one may cost a pass over that file.
const maxVariables = 1000

// wantedVariables returns the variables of a new backup.env, or those that an existing one should have.
func (p *Plan) wantedVariables(cfg config.Archive, exists bool) ([]wantedVariable, error) {
	all := []wantedVariable{{"KINGBUS_ARCHIVE", cfg.URL, "archive"}}
	if cfg.IdentityFile != "" {
		all = append(all, wantedVariable{"KINGBUS_ARCHIVE_IDENTITY_FILE", keyFile, "archive"})
	}
	if cfg.Recipients != "" {
		all = append(all, wantedVariable{"KINGBUS_ARCHIVE_RECIPIENT", cfg.Recipients, "archive"})
	}
	options := "--password-file " + PasswordFile
	if len(p.opts.From) > 0 {
		options = "--from " + strings.Join(p.opts.From, ",") + " " + options
	}
	if p.opts.Unencrypted {
		options += " --unencrypted"
	}
	if !exists && len(p.opts.From) == 0 && len(p.opts.Replace) > 0 { // a rotation prints that command for each machine
		return nil, refuse("this machine has no timer yet. To set one up, leave out --replace")
	}
	if !exists || len(p.opts.From) > 0 || slices.Contains(p.opts.Replace, "from") {
		all = append(all, wantedVariable{"CREATE_OPTIONS", options, "from"})
	}
	// An existing file may have its own login for the bucket, with fewer permissions than that of the node.
	given := p.opts.EnvironmentFile != ""
	replacing := slices.Contains(p.opts.Replace, "environment") || slices.Contains(p.opts.Replace, "all")
	if !given && (exists && !replacing || store.Dir(cfg.URL) != "") {
		return all, nil
	}
	path := cmp.Or(p.opts.EnvironmentFile, p.on.Root+NodeEnvironment)
	text, err := textfile.Read(path, textfile.MaxSize)
	if err != nil && (given || !errors.Is(err, fs.ErrNotExist)) {
		return nil, &UsageError{err}
	}
	variables := machine.Variables(text)
	if given {
		if variables, err = machine.TypedVariables(text); err != nil {
			return nil, refuse("--environment-file: %s: %w", p.opts.EnvironmentFile, err)
		}
	}
	variables = slices.DeleteFunc(variables, func(v machine.Variable) bool {
		return !given && !config.IsBucketVariable(v.Name)
	})
	if len(variables) > maxVariables {
		return nil, refuse("%s has more than %d variables: give --environment-file with only those that the "+
			"backup needs", path, maxVariables)
	}
	for _, v := range variables {
		if strings.HasPrefix(v.Value, "/etc/kingbus/") {
			p.warn("%s names a file in /etc/kingbus, which the user mysql cannot read. Copy that file into %s, and "+
				"correct %s", v.Name, Dir, SettingsFile)
		}
		all = slices.DeleteFunc(all, func(w wantedVariable) bool { return w.name == v.Name })
		all = append(all, wantedVariable{v.Name, v.Value, "environment"})
	}
	return all, nil
}

// planSettings plans backup.env. Of several assignments of a variable, it changes only the first one, because people
// override the generated lines with later ones.
func (p *Plan) planSettings(cfg config.Archive) error {
	old, err := p.existing(SettingsFile)
	if err != nil {
		return err
	}
	all, err := p.wantedVariables(cfg, old != nil)
	if err != nil {
		return err
	}
	var text, added, shown string
	if old != nil {
		text = *old
	}
	differs := false
	for _, w := range all {
		if !utf8.ValidString(w.value) || strings.Contains(w.value, "\x00") {
			return refuse("systemd would refuse the value of %s, because it is not UTF-8 text", w.name)
		}
		found := slices.DeleteFunc(machine.Variables(text), func(v machine.Variable) bool { return v.Name != w.name })
		fits := func(i int) bool { return len(found) > 0 && p.update(w, found[i].Value) == found[i].Value }
		if fits(len(found) - 1) {
			continue
		}
		differs = true
		if len(found) > 1 {
			p.warn("%s sets %s again in line %d, and that value counts. Correct it, unless you want that",
				SettingsFile, w.name, 1+strings.Count(text[:found[len(found)-1].Start], "\n"))
		}
		if fits(0) || old != nil && !p.mayReplace(w.part, SettingsFile+" differs in "+w.name) {
			continue
		}
		if len(found) == 0 {
			added += machine.Assignment(w.name, w.value) + "\n"
		} else {
			w.value = p.update(w, found[0].Value)
			text = text[:found[0].Start] + machine.Assignment(w.name, w.value) + text[found[0].End:]
		}
		if w.part == "environment" {
			w.value = "(hidden)"
		}
		shown += machine.Assignment(w.name, w.value) + "\n"
	}
	if old == nil {
		added = "# Settings of kingbus-backup.service. You may edit them: " +
			"see docs/backup.md#change-the-timer.\n" + added
		text = "#TEST_OPTIONS=\"\"\n"
	}
	p.planFile(machine.File{Path: SettingsFile, Text: added + text, Mode: 0o600}, old, differs, shown)
	return nil
}
