// Package optionfile reads the option files of the mysql and mariadb clients, such as ~/.my.cnf, and those of
// their servers.
//
// The clients send a file's password to any server that the command line names. Here, a password belongs to the
// user and the host that are in effect at the end of its file. Errors never quote a line.
package optionfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Places says where the files are.
type Places struct {
	// Root is the prefix of all usual places: "/", or a directory in tests. With "", there are no usual places.
	Root string
	// Home is $HOME, and MySQLHome is $MYSQL_HOME. Both may be empty.
	Home, MySQLHome string
	// File replaces the usual files, except .mylogin.cnf.
	File string
	// LoginPath is a further group, which must exist.
	LoginPath string
}

// Options has values by name. Names have dashes, and no prefix "loose-". An option without a value has "".
type Options map[string]string

// Client is what the files say.
type Client struct {
	Options
	// Passwords has one element for each file with a password. Later ones win.
	Passwords []Password
	// Warnings names the files that were ignored, and why.
	Warnings []string
}

// Password is a password, with the options that were in effect at the end of its file.
type Password struct {
	Options
	File, Text string
}

// in returns the usual place of a file, or "" if there is none.
func (p Places) in(dir, name string) string {
	if p.Root == "" || dir == "" {
		return ""
	}
	return filepath.Join(p.Root, dir, name)
}

// Read reads the files in the order of the clients. A usual file with an error is ignored as a whole.
func Read(p Places) (Client, error) {
	r := reader{Client: Client{Options: Options{}}, loginPath: strings.ToLower(p.LoginPath)}
	usual := func(path string, read func(string) error) {
		options, passwords := maps.Clone(r.Options), r.Passwords
		if err := read(path); err != nil && !absent(err) {
			r.Options, r.Passwords = options, passwords
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s is ignored: %v", path, err))
		}
	}
	if p.File == "" {
		for _, path := range []string{
			p.in("/etc", "my.cnf"), p.in("/etc/mysql", "my.cnf"), p.in(p.MySQLHome, "my.cnf"), p.in(p.Home, ".my.cnf"),
		} {
			usual(path, r.file)
		}
	} else if err := r.file(p.File); err != nil {
		return Client{}, err
	}
	usual(p.in(p.Home, ".mylogin.cnf"), r.loginFile)
	if p.LoginPath != "" && !r.hasLoginPath {
		return r.Client, fmt.Errorf("no option file has the login path %q: see `mysql_config_editor print --all`",
			p.LoginPath)
	}
	return r.Client, nil
}

// absent reports whether a file does not exist for this user.
func absent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR)
}

// Socket returns the socket of the server on this machine, or "". It does not try /tmp/mysql.sock by itself,
// because any user could create that and collect passwords.
func (p Places) Socket(o Options) string {
	if strings.EqualFold(o["protocol"], "tcp") {
		return ""
	}
	if o["socket"] != "" {
		return o["socket"]
	}
	for _, path := range []string{
		p.in("/run/mysqld", "mysqld.sock"), p.in("/var/lib/mysql", "mysql.sock"), p.in("/run/mysql", "mysql.sock"),
	} {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// Localhost is the host of options that name none.
const Localhost = "localhost"

// Host returns the host that the options are for.
func (o Options) Host() string { return cmp.Or(o["host"], Localhost) }

// IsFor reports whether the options are for a server. port is "" if it does not matter. No name is resolved.
func (o Options) IsFor(host, port string) bool {
	local := func(host string) bool { return strings.EqualFold(host, Localhost) || net.ParseIP(host).IsLoopback() }
	return (strings.EqualFold(o.Host(), host) || local(o.Host()) && local(host)) &&
		(port == "" || cmp.Or(o["port"], port) == port)
}

// PasswordFor returns the password of an account. self is the user of the operating system.
func (c Client) PasswordFor(user, self, host, port string) (Password, bool) {
	for _, p := range slices.Backward(c.Passwords) {
		if cmp.Or(p.Options["user"], c.Options["user"], self) == user && p.IsFor(host, port) {
			return p, p.Text != ""
		}
	}
	return Password{}, false
}
