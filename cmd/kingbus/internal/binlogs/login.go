package binlogs

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/undo/local"
)

// login finds how a command without a node logs in to its server. Flags win over option files.
type login struct {
	p      cli.Process
	places optionfile.Places
	// flags has --server, --user and --ssl-ca.
	flags local.Server
	// password reads --password-file if hasPassword is set, and otherwise asks.
	password    func() (string, error)
	hasPassword bool
	// try logs in once.
	try func(local.Server) error

	files optionfile.Client
}

// find returns a server with a login that has worked.
func (l *login) find() (s local.Server, err error) {
	l.files, err = optionfile.Read(l.places)
	for _, warning := range l.files.Warnings {
		l.tell("warning: %s", warning)
	}
	if err != nil {
		return s, cli.WithCode(cli.ExitUsage, err)
	}
	self := ""
	if u, err := user.Current(); err == nil {
		self = u.Username
	}
	l.flags.User = cmp.Or(l.flags.User, l.files.Options["user"], self)
	if l.flags.User == "" {
		return s, cli.UsageError("--server needs --user")
	}
	ways, err := l.ways()
	if err != nil {
		return s, cli.WithCode(cli.ExitUsage, err)
	}
	var failed error
	if !l.hasPassword {
		for _, s = range ways {
			if s, err = l.unasked(s, self); err == nil {
				return s, nil
			}
			failed = err
			if isDenied(err) {
				break
			}
		}
		if !isDenied(failed) && !errors.Is(failed, errNoPassword) { // a password would not help
			return s, failed
		}
	}
	password, err := l.password()
	if err != nil && isDenied(failed) {
		return s, fmt.Errorf("%s; %w", cli.Printable(failed.Error()), err)
	}
	if err != nil {
		return s, err
	}
	for _, s = range ways {
		s.Password = password
		if failed = l.try(s); failed == nil {
			return s, nil
		}
		err = errors.Join(err, failed)
	}
	return s, err
}

func (l *login) tell(format string, args ...any) {
	fmt.Fprintln(l.p.Stderr, cli.Printable(fmt.Sprintf(format, args...)))
}

var errNoPassword = errors.New("no option file has the password")

// isDenied reports whether another password could help. A server without TLS answers a wrong one by asking for it
// in full, which the client refuses.
func isDenied(err error) bool {
	return wire.LoginDenied(err) || errors.Is(err, wire.ErrInsecurePassword)
}

// unasked tries the password of the option files. At a socket, the server may also know the user without one.
func (l *login) unasked(s local.Server, self string) (local.Server, error) {
	host, port := optionfile.Localhost, ""
	if s.Network == "tcp" {
		host, port, _ = net.SplitHostPort(s.Address) // ways has joined them
	}
	err := errNoPassword
	saved, found := l.files.PasswordFor(s.User, self, host, port)
	if found {
		s.Password = saved.Text
		if err = l.try(s); !isDenied(err) {
			return s, err
		}
		l.tell("warning: the password in %s does not work for %s at %s", saved.File, s.User, s.Address)
	}
	if s.Network == "unix" {
		s.Password = ""
		err = l.try(s)
	}
	if n := len(l.files.Passwords); err != nil && saved.File == "" && n > 0 {
		l.tell("note: the password in %s is not used, because that file does not name the user %s and the server %s",
			l.files.Passwords[n-1].File, s.User, s.Address)
	}
	return s, err
}

// ways returns the addresses of the server, without a password. Only localhost has two: its socket and its port.
func (l *login) ways() ([]local.Server, error) {
	s, options := l.flags, l.files.Options
	s.Address = strings.TrimSpace(cmp.Or(s.Address, options.Host()))
	if strings.HasPrefix(s.Address, "/") {
		s.Network = "unix"
		return []local.Server{s}, nil
	}
	host, port, err := input.Server(s.Address, 3306)
	if err != nil {
		return nil, fmt.Errorf("--server: %w", err)
	}
	var ways []local.Server
	if socket := l.places.Socket(options); socket != "" && strings.EqualFold(s.Address, optionfile.Localhost) {
		ways = []local.Server{{Network: "unix", Address: socket, User: s.User, CA: s.CA}}
	}
	if options.IsFor(host, "") && options["port"] != "" {
		n, err := strconv.ParseUint(options["port"], 10, 16)
		if err != nil {
			return nil, errors.New("the port in the option files is invalid: correct it, or give --no-defaults")
		}
		_, port, _ = input.Server(s.Address, cmp.Or(uint16(n), port)) // it has worked above
	}
	s.Network, s.Address = "tcp", net.JoinHostPort(host, strconv.Itoa(int(port)))
	s.TLSMode, s.TLS, err = l.tls(host)
	// As in MariaDB's client, ssl-verify-server-cert without a CA lets the password verify the certificate.
	s.PasswordProof = s.TLSMode == wire.TLSVerifyIdentity && options["ssl-mode"] == "" && s.TLS.CA == ""
	return append(ways, s), err
}

// tls returns how the option files want a host to be verified. Their password must not get less protection.
// Options that demand TLS apply to each host, and weaker ones only to the hosts that the files name.
func (l *login) tls(host string) (mode wire.TLSMode, files wire.TLSFiles, err error) {
	o := l.files.Options
	ca := cmp.Or(o["ssl-ca"], o["ssl-capath"])
	files = wire.TLSFiles{CA: cmp.Or(l.flags.CA, ca), Cert: o["ssl-cert"], Key: o["ssl-key"]}
	switch verify, set := o["ssl-verify-server-cert"]; {
	case o["ssl-mode"] != "":
		mode, err = wire.ParseTLSMode(o["ssl-mode"])
	case set && !slices.Contains([]string{"0", "off", "false"}, strings.ToLower(verify)):
		mode = wire.TLSVerifyIdentity
	case ca != "":
		mode = wire.TLSVerifyCA
	}
	if err != nil {
		return mode, files, fmt.Errorf("ssl-mode in the option files: %w. Correct it, or give --no-defaults", err)
	}
	for _, name := range []string{"ssl-crl", "ssl-crlpath", "ssl-fp", "ssl-fplist", "tls-fp", "tls-fplist"} {
		if o[name] != "" {
			l.tell("warning: kingbus does not check %s of the option files", name)
		}
	}
	if mode < wire.TLSRequired && !o.IsFor(host, "") &&
		!slices.ContainsFunc(l.files.Passwords, func(p optionfile.Password) bool { return p.IsFor(host, "") }) {
		return wire.TLSPreferred, wire.TLSFiles{}, nil
	}
	if l.flags.CA != "" {
		mode = max(mode, wire.TLSVerifyCA)
	}
	return mode, files, nil
}
