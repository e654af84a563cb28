package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysql/wire"
)

// Server is an installed server, which need not run.
type Server struct {
	Command
	MariaDB bool
	// Files are the option files that the server reads, in their order, if they exist. Groups are its groups in them.
	Files, Groups []string
	// Suffix is its --defaults-group-suffix, with which several servers share their files.
	Suffix string
	// Defaults has the built-in value of each option, by its name with underscores.
	Defaults map[string]string
}

// New asks the binary of a server about itself.
func New(ctx context.Context, c Command) (*Server, error) {
	s := &Server{Command: c}
	// With a real data directory, even the help would open files there.
	help, err := s.help(ctx, "--datadir=/nonexistent/kingbus")
	if err != nil {
		return nil, err
	}
	home := ""
	if u, err := user.Lookup(cmp.Or(c.User, "root")); err == nil {
		home = u.HomeDir
	}
	return s, s.parseHelp(help, cmp.Or(c.Env["HOME"], home))
}

// help returns the output of --verbose --help without option files. It would fail without the directory for exports.
func (s *Server) help(ctx context.Context, args ...string) (string, error) {
	return s.run(ctx, slices.Concat([]string{"--no-defaults"}, args,
		[]string{"--secure-file-priv=", "--verbose", "--help"})...)
}

// Values returns the table in the output of --verbose --help, by names with underscores. It leaves out
// secure_file_priv, which our command lines set.
func Values(help string) map[string]string {
	_, table, _ := strings.Cut(help, "\nVariables (--variable-name=value)\n")
	values := map[string]string{}
	for _, row := range helpDefault.FindAllStringSubmatch(table, -1) {
		values[strings.ReplaceAll(row[1], "-", "_")] = strings.TrimSuffix(row[2], "(No default value)")
	}
	delete(values, "secure_file_priv")
	return values
}

var (
	helpFiles   = regexp.MustCompile(`(?m)^Default options are read from.*\n(.*)\nThe following groups are read: (.*)`)
	helpDefault = regexp.MustCompile(`(?m)^([a-z][\w.-]*) +(.*)$`)
)

// parseHelp completes s from the output of --verbose --help.
func (s *Server) parseHelp(help, home string) error {
	head, _, _ := strings.Cut(help, "\n")
	s.MariaDB, s.Defaults = version.IsMariaDB(head), Values(help)
	found := helpFiles.FindStringSubmatch(help)
	if found == nil || len(s.Defaults) == 0 {
		return fmt.Errorf("`%s --verbose --help` does not name its option files and its variables", s.Binary)
	}
	// These depend on the data directory, which Configured finds.
	delete(s.Defaults, "pid_file")
	s.Defaults["datadir"], s.Defaults["lower_case_table_names"] = "", "0"
	s.Defaults["default_time_zone"] = cmp.Or(s.Defaults["default_time_zone"], "SYSTEM")
	s.Groups = strings.Fields(found[2])
	if s.Suffix = cmp.Or(s.arg("--defaults-group-suffix"), s.Env["MYSQL_GROUP_SUFFIX"]); s.Suffix != "" {
		for _, group := range s.Groups {
			s.Groups = append(s.Groups, group+s.Suffix)
		}
	}
	// The binary has listed $MYSQL_HOME, because it got the environment of the unit.
	s.Files = slices.DeleteFunc(strings.Fields(found[1]), func(path string) bool { return path[0] == '~' })
	if extra := s.arg("--defaults-extra-file"); extra != "" {
		s.Files = append(s.Files, extra)
	}
	if home != "" {
		s.Files = append(s.Files, filepath.Join(home, ".my.cnf"))
	}
	if only := s.arg("--defaults-file"); only != "" {
		s.Files = []string{only}
	}
	if slices.Contains(s.Args, "--no-defaults") {
		s.Files = nil
	}
	return nil
}

// arg returns the value of an option on the command line, or "".
func (s *Server) arg(name string) string {
	for _, arg := range s.Args {
		if value, is := strings.CutPrefix(arg, name+"="); is {
			return value
		}
	}
	return ""
}

func selectsFiles(arg string) bool {
	return arg == "--no-defaults" || strings.HasPrefix(arg, "--defaults-")
}

// run runs the binary as systemd would, so that it can read the same files.
func (s *Server) run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.Binary, args...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr, cmd.Env = "/", &stderr, []string{"PATH=" + os.Getenv("PATH")}
	if u, err := user.Lookup(cmp.Or(s.User, "root")); err == nil {
		cmd.Env = append(cmd.Env, "HOME="+u.HomeDir)
	}
	for name, value := range s.Env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	if s.User != "" && os.Geteuid() == 0 {
		var err error
		if cmd.SysProcAttr, err = asUser(s.User); err != nil {
			return "", fmt.Errorf("the user of the server: %w", err)
		}
	}
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("`%s %s` has failed: %w: %.500s", s.Binary, strings.Join(args, " "), err,
			bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

func asUser(name string) (*syscall.SysProcAttr, error) {
	o, err := machine.OwnerOf(name)
	if err != nil {
		return nil, err
	}
	c := &syscall.Credential{Uid: uint32(o.UID), Gid: uint32(o.GID)}
	for _, id := range o.Groups {
		c.Groups = append(c.Groups, uint32(id))
	}
	return &syscall.SysProcAttr{Credential: c}, nil
}

// Login is an account at the local server.
type Login struct{ User, Password string }

// Connect logs in at the socket of the server. It tries given unless its User is "", then the account in the
// option files of the mysql client, and then root without a password.
func (o *Options) Connect(ctx context.Context, given Login, places optionfile.Places) (*wire.Client, error) {
	return o.connect(ctx, given, places, "name an administrator's account with --user and --password-file")
}

// ConnectAtStop is Connect for the handover, which systemd runs as root, without a password and without $HOME.
func (o *Options) ConnectAtStop(ctx context.Context, places optionfile.Places) (*wire.Client, error) {
	places.Home = cmp.Or(places.Home, "/root")
	return o.connect(ctx, Login{}, places, "put an administrator's user and password into the group [client] of "+
		filepath.Join(places.Home, ".my.cnf")+", with the mode 600")
}

func (o *Options) connect(ctx context.Context, given Login, places optionfile.Places, advice string,
) (*wire.Client, error) {
	var logins []Login
	if given.User != "" {
		logins = append(logins, given)
	}
	files, _ := optionfile.Read(places) // only an explicit file or login path can fail
	name := cmp.Or(files.Options["user"], "root")
	if saved, found := files.PasswordFor(name, "root", optionfile.Localhost, ""); found {
		logins = append(logins, Login{name, saved.Text})
	}
	var failed error
	for _, login := range slices.Compact(append(logins, Login{User: "root"})) {
		var direct *dialer.Dialer
		c, err := direct.DialFor(ctx, dialer.Target{Purpose: dialer.Visit}, wire.ClientConfig{
			Network: "unix", Address: o.Path("socket"), User: login.User, Password: []byte(login.Password),
			ReadTimeout: time.Minute, WriteTimeout: time.Minute,
		})
		if err == nil {
			return c, nil
		}
		failed = cmp.Or(failed, err)
		if !wire.LoginDenied(err) && !errors.Is(err, wire.ErrInsecurePassword) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%w: %s", failed, advice)
}
