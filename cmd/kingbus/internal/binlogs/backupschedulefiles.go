package binlogs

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

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/node"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

const (
	scheduleDir      = cli.TimerDir
	scheduleSettings = cli.TimerSettings
	schedulePassword = cli.TimerPassword
	scheduleKey      = scheduleDir + "/archive.key"
	nodeEnvironment  = "/etc/kingbus/environment"
)

// scheduleParts are the values of --replace.
var scheduleParts = []string{"from", "password", "archive", "environment", "all"}

var (
	// plainServer has no character at which systemd would split or unquote a word.
	plainServer = regexp.MustCompile(`^\w[\w.:=%\[\]-]*$|^\[[\w.:%\]-]*$`)
	fromOption  = regexp.MustCompile(`(?:^|\s)--from(?:=|\s+)(\S+)`)
	// optionWord is a word of CREATE_OPTIONS, as systemd splits them.
	optionWord = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
	// bucketVariable matches the variables of a node that a backup needs to reach the same bucket.
	bucketVariable = regexp.MustCompile(`^(AWS_\w+|SSL_CERT_(FILE|DIR)|(?i:https?|no)_(?i:proxy))$`)
)

func (s *schedule) checkFlags() error {
	for _, part := range s.replace {
		if !slices.Contains(scheduleParts, part) {
			return cli.UsageError("--replace needs some of %s", strings.Join(scheduleParts, ", "))
		}
	}
	for i := range s.from {
		s.from[i] = strings.TrimSpace(s.from[i])
		if _, err := cli.ParseServer(s.from[i], mysqlctl.Server{}); err != nil {
			return cli.UsageError("--from: %w", err)
		}
		if !plainServer.MatchString(s.from[i]) {
			return cli.UsageError("--from needs host names or addresses, without blanks and quotes")
		}
	}
	return nil
}

func (s *schedule) warn(format string, args ...any) {
	s.result.Warnings = append(s.result.Warnings, fmt.Sprintf(format, args...))
}

// mayReplace reports whether --replace names a part. If not, it warns of the difference.
func (s *schedule) mayReplace(part, difference string) bool {
	if slices.Contains(s.replace, part) || slices.Contains(s.replace, "all") {
		return true
	}
	s.warn("%s, and stays as it is. To change that, give --replace %s", difference, part)
	return false
}

// existing returns the text of a file, or nil if there is none.
func (s *schedule) existing(path string) (*string, error) {
	f, err := machine.ReadFile(s.root + path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // a missing file is the usual case
	}
	return &f.Text, err
}

// planFile notes the state of a file, and writes f.Text unless old has it. shown is that text without secrets.
func (s *schedule) planFile(f machine.File, old *string, differs bool, shown string) {
	file := ScheduledFile{Path: f.Path, State: "created", Text: shown}
	f.Path = s.root + f.Path
	switch {
	case old == nil:
		s.writes = append(s.writes, f)
	case *old != f.Text:
		file.State = "replaced"
		s.writes = append(s.writes, machine.File{Path: f.Path + "~", Text: *old, Mode: 0o600}, f)
	case differs:
		file.State, file.Text = "kept", ""
	default:
		file.State, file.Text = "unchanged", ""
	}
	s.result.Files = append(s.result.Files, file)
}

// planWhole plans a file that is replaced as a whole. fits reports whether another text means the same.
func (s *schedule) planWhole(f machine.File, part, what, shown string, fits func(old string) bool) error {
	old, err := s.existing(f.Path)
	if err != nil {
		return err
	}
	differs := old != nil && !fits(*old)
	if old != nil && (!differs || !s.mayReplace(part, f.Path+" has another "+what)) {
		f.Text = *old
	}
	s.planFile(f, old, differs, shown)
	return nil
}

// planSecret plans a file that only the service may read. meaning is how kingbus reads its text.
func (s *schedule) planSecret(path, secret, part, what string, meaning func(string) string) error {
	if info, err := os.Stat(s.root + path); err == nil {
		owner, _ := info.Sys().(*syscall.Stat_t)
		if int(owner.Uid) != s.mysql.UID && info.Mode()&0o044 == 0 {
			s.warn("the service cannot read %s: run `chown mysql %[1]s`", path)
		}
	}
	f := machine.File{Path: path, Text: strings.TrimRight(secret, "\n") + "\n", Mode: 0o400, Owner: s.mysql}
	return s.planWhole(f, part, what, "", func(old string) bool {
		text, err := textfile.ReadAll(strings.NewReader(old), path, textfile.MaxSize)
		return err == nil && meaning(text) == meaning(secret)
	})
}

func (s *schedule) planFiles(ctx context.Context, cfg config.Archive) error {
	// This checks the address and the keys. It does not connect.
	opened, _, err := node.OpenArchive(ctx, cfg, nil)
	if err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	key, _, err := cfg.ReadIdentities()
	if err != nil {
		return err
	}
	if key == "" && !s.unencrypted {
		return cli.UsageError("the test of a backup needs the archive's key: give --archive-identity-file. For an " +
			"archive without encryption, give --unencrypted")
	}
	if key != "" {
		if err := s.checkKey(ctx, enroll.ArchiveDir(cfg.URL), opened); err != nil {
			return err
		}
		err = s.planSecret(scheduleKey, key, "archive", "key", func(text string) string {
			return strings.TrimSpace(textfile.Trim(text))
		})
	}
	// The settings come last, because the service does not start without them.
	return errors.Join(err, s.planPassword(), s.planDropIn(enroll.ArchiveDir(cfg.URL)), s.planSettings(cfg))
}

// checkKey refuses a key that is known not to fit. It does not ask a bucket, because only the service has its login.
func (s *schedule) checkKey(ctx context.Context, dir string, opened *archive.Archive) error {
	if dir == "" {
		return nil
	}
	folder := archive.New(archive.Config{Store: store.Folder(s.root + dir)})
	needed, _ := folder.PresentKeys(ctx) // on an NFS share, root may not be allowed to read
	if len(needed) > 0 && !archive.ShareKey(needed, opened.IdentityIDs()) {
		return cli.UsageError("the key does not open the archive: give --archive-identity-file with the private key "+
			"whose public key ends with %s", strings.Join(needed, " or "))
	}
	return nil
}

func (s *schedule) planPassword() error {
	file := s.passwordFile
	if _, err := os.Stat(s.root + schedulePassword); err == nil && file == "" {
		file = s.root + schedulePassword
	}
	password, warning, err := cli.ReadPassword(s.p, file)
	if err != nil {
		return err
	}
	if warning != "" {
		s.warn("%s", warning)
	}
	if strings.Contains(password, "\n") { // the unit of the comparison passes the file as standard input
		if s.compare {
			return cli.UsageError("--compare needs a password without a line break")
		}
		s.compareIfNew = false
	}
	return s.planSecret(schedulePassword, password, "password", "password", func(text string) string {
		password, _ := textfile.Password(text, "")
		return password
	})
}

// planDropIn lets the service write into the archive's directory. dir is "" for a bucket.
func (s *schedule) planDropIn(dir string) error {
	f := machine.File{Path: machine.DropIn("kingbus-backup", "archive.conf"), Mode: 0o644}
	if dir == "" {
		if old, _ := s.existing(f.Path); old != nil {
			s.warn("the archive is a bucket, so remove %s. The service fails once that directory is gone", f.Path)
		}
		return nil
	}
	if strings.ContainsFunc(dir, unicode.IsControl) || !utf8.ValidString(dir) {
		return cli.UsageError("--archive: a unit cannot name the directory %q", dir)
	}
	path := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(dir)
	f.Text = "[Service]\nReadWritePaths=\"" + path + "\"\n"
	named := regexp.MustCompile(`(?m)^\s*ReadWritePaths\s*=(.*[\s"])?-?` +
		regexp.QuoteMeta(strings.TrimRight(path, "/")) + `/?("|\s|$)`)
	if old, _ := s.existing(f.Path); old == nil || !named.MatchString(*old) { // else the site has arranged the access
		group, err := s.groupFor(dir)
		if err != nil {
			return err
		}
		if group != "" {
			f.Text += "SupplementaryGroups=" + group + "\n"
		}
	}
	return s.planWhole(f, "archive", "directory", f.Text, named.MatchString)
}

// groupFor returns the group with which the user mysql can write into a directory, or "" if it needs none.
func (s *schedule) groupFor(dir string) (string, error) {
	if err := cli.CheckVisible("--archive", dir); err != nil {
		return "", err
	}
	info, err := os.Stat(s.root + dir)
	if err != nil {
		return "", fmt.Errorf("%w: mount the archive on this machine first", err)
	}
	const advice = "Check that it is mounted, and give it to a group: see docs/archive.md#a-directory"
	owner, _ := info.Sys().(*syscall.Stat_t)
	gid, mode := int(owner.Gid), info.Mode().Perm()
	switch shared := mode&0o070 == 0o070; {
	case shared && gid != 0 && gid != s.mysql.GID:
		group, err := user.LookupGroupId(strconv.Itoa(gid))
		if err != nil {
			return "", fmt.Errorf(
				"this machine lacks the group of %s: run `groupadd --gid %d kingbus-archive`",
				dir,
				gid,
			)
		}
		return group.Name, nil
	case shared, mode&0o007 == 0o007, int(owner.Uid) == s.mysql.UID: // with an ACL, the group's bits are its mask
		return "", nil
	}
	return "", fmt.Errorf("the user mysql cannot write into %s. %s", dir, advice)
}

// wanted is a variable of backup.env.
type wanted struct {
	name, value string
	// part is its name in --replace.
	part string
}

// update returns the value that replaces an old one. Of the options, only the servers change.
func (s *schedule) update(w wanted, old string) string {
	if w.part != "from" {
		return w.value
	}
	from := strings.Join(s.from, ",")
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

// wantedVariables returns the variables of a new backup.env, or those that an existing one should have.
func (s *schedule) wantedVariables(cfg config.Archive, exists bool) ([]wanted, error) {
	all := []wanted{{"KINGBUS_ARCHIVE", cfg.URL, "archive"}}
	if cfg.IdentityFile != "" {
		all = append(all, wanted{"KINGBUS_ARCHIVE_IDENTITY_FILE", scheduleKey, "archive"})
	}
	if cfg.Recipients != "" {
		all = append(all, wanted{"KINGBUS_ARCHIVE_RECIPIENT", cfg.Recipients, "archive"})
	}
	options := "--password-file " + schedulePassword
	if len(s.from) > 0 {
		options = "--from " + strings.Join(s.from, ",") + " " + options
	}
	if s.unencrypted {
		options += " --unencrypted"
	}
	if !exists && len(s.from) == 0 && len(s.replace) > 0 { // a rotation prints that command for each machine
		return nil, cli.UsageError("this machine has no timer yet. To set one up, leave out --replace")
	}
	if !exists || len(s.from) > 0 || slices.Contains(s.replace, "from") {
		all = append(all, wanted{"CREATE_OPTIONS", options, "from"})
	}
	// An existing file may have its own login for the bucket, with fewer permissions than that of the node.
	given := s.environmentFile != ""
	told := slices.Contains(s.replace, "environment") || slices.Contains(s.replace, "all")
	if !given && (exists && !told || enroll.ArchiveDir(cfg.URL) != "") {
		return all, nil
	}
	text, err := textfile.Read(cmp.Or(s.environmentFile, s.root+nodeEnvironment), textfile.MaxSize)
	if err != nil && (given || !errors.Is(err, fs.ErrNotExist)) {
		return nil, cli.WithCode(cli.ExitUsage, err)
	}
	variables := machine.Variables(text)
	if given {
		if variables, err = machine.TypedVariables(text); err != nil {
			return nil, cli.UsageError("--environment-file: %s: %w", s.environmentFile, err)
		}
	}
	for _, v := range variables {
		if !given && !bucketVariable.MatchString(v.Name) {
			continue
		}
		if strings.HasPrefix(v.Value, "/etc/kingbus/") {
			s.warn("%s names a file in /etc/kingbus, which the user mysql cannot read. Copy that file into %s, and "+
				"correct %s", v.Name, scheduleDir, scheduleSettings)
		}
		all = slices.DeleteFunc(all, func(w wanted) bool { return w.name == v.Name })
		all = append(all, wanted{v.Name, v.Value, "environment"})
	}
	return all, nil
}

// planSettings plans backup.env. Of several assignments of a variable, it changes only the first one, because people
// override the generated lines with later ones.
func (s *schedule) planSettings(cfg config.Archive) error {
	old, err := s.existing(scheduleSettings)
	if err != nil {
		return err
	}
	all, err := s.wantedVariables(cfg, old != nil)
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
			return cli.UsageError("systemd would refuse the value of %s, because it is not UTF-8 text", w.name)
		}
		found := slices.DeleteFunc(machine.Variables(text), func(v machine.Variable) bool { return v.Name != w.name })
		fits := func(i int) bool { return len(found) > 0 && s.update(w, found[i].Value) == found[i].Value }
		if fits(len(found) - 1) {
			continue
		}
		differs = true
		if len(found) > 1 {
			s.warn("%s sets %s again in line %d, and that value counts. Correct it, unless you want that",
				scheduleSettings, w.name, 1+strings.Count(text[:found[len(found)-1].Start], "\n"))
		}
		if fits(0) || old != nil && !s.mayReplace(w.part, scheduleSettings+" differs in "+w.name) {
			continue
		}
		if len(found) == 0 {
			added += machine.Assignment(w.name, w.value) + "\n"
		} else {
			w.value = s.update(w, found[0].Value)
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
	s.planFile(machine.File{Path: scheduleSettings, Text: added + text, Mode: 0o600}, old, differs, shown)
	return nil
}
