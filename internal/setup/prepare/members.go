package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/password"
)

// This file finds the servers for plans that change a prepared cluster.

// Members selects the source and all managed servers of a cluster.
type Members struct {
	// Admin has the administrator's login, and the CA of servers that are not managed.
	Admin mysqlctl.Server
	// More are further servers, with the administrator's login. Skip names servers to leave out.
	More    []mysqlctl.Server
	Skip    []string
	Dial    mysqlctl.Dialer
	Cluster Running
}

// Running is a Cluster that has a source. Each change may be repeated.
type Running interface {
	Cluster
	Passwords(ctx context.Context) (password.Passwords, error)
	AdvanceRotation(ctx context.Context, q password.RotationStage) error
	// Switching reports whether a switchover or a failover is in progress.
	Switching(ctx context.Context) (bool, error)
	// Inconsistent returns the managed servers whose GTIDs may not describe their data.
	Inconsistent(ctx context.Context) ([]string, error)
	// Automatic returns the settings that let kingbus change the role of a server by itself, unless they are off.
	Automatic(ctx context.Context) ([]string, error)
	TurnOff(ctx context.Context, settings []string) error
	Remove(ctx context.Context, name string) error
	// Leave is Stop, and also records that the binlog ends on purpose.
	Leave(ctx context.Context) error
}

var errSwitching = errors.New("a switchover or failover is in progress; `kingbus source switch` shows it")

// idle returns errSwitching during a switchover or a failover.
func (m Members) idle(ctx context.Context) error {
	switching, err := m.Cluster.Switching(ctx)
	if switching {
		return errSwitching
	}
	return err
}

// survey returns a plan without steps, and the managed servers. addresses are further servers, or "".
func (m Members) survey(ctx context.Context, addresses ...string) (p *Plan, managed []mysqlctl.Server, err error) {
	p = &Plan{opts: Options{Dial: m.Dial, Cluster: m.Cluster}, Steps: []Step{}, Left: []Left{}}
	if managed, err = m.Cluster.Managed(ctx); err != nil {
		return nil, nil, err
	}
	if p.view, err = m.Cluster.View(ctx); err != nil || p.view.Source == "" {
		return nil, nil, cmp.Or(err, errors.New("the cluster has no source: `kingbus server prepare` sets one"))
	}
	if err := m.idle(ctx); err != nil {
		return nil, nil, err
	}
	targets, err := m.targets(managed, append(addresses, p.view.Source))
	if err != nil {
		return nil, nil, err
	}
	for i, target := range targets {
		s, isSource := &server{Server: target, managed: i < len(managed)}, target.Address() == p.view.Source
		if slices.Contains(m.Skip, s.Name) {
			if isSource {
				return nil, nil, fmt.Errorf("%s is the source, so --skip cannot leave it out", s.Name)
			}
			continue
		}
		if err := p.lookAtMember(ctx, s); err != nil {
			if !isSource && !wire.LoginDenied(err) {
				err = fmt.Errorf("%w. To go on without this server, give --skip %s", err, input.Shell(s.Name))
			}
			return nil, nil, err
		}
		at := p.indexOf(s)
		if at < 0 {
			at, p.servers = len(p.servers), append(p.servers, s)
		}
		if isSource {
			p.servers = slices.Concat(p.servers[at:at+1], p.servers[:at], p.servers[at+1:])
		}
	}
	p.Source = p.source().Name
	return p, managed, closedSource(p.Source, p.source().State)
}

// targets returns the servers with the administrator's login. The managed ones come first.
func (m Members) targets(managed []mysqlctl.Server, addresses []string) (targets []mysqlctl.Server, err error) {
	others := slices.Clone(m.More)
	for _, address := range addresses {
		if address == "" {
			continue
		}
		s := m.Admin
		if s.Host, s.Port, err = input.Server(address, defaultPort); err != nil {
			return nil, err
		}
		others = append(others, s)
	}
	for i, s := range slices.Concat(managed, others) {
		s.Name, s.User, s.Password = cmp.Or(s.Name, s.Address()), m.Admin.User, m.Admin.Password
		same := func(t mysqlctl.Server) bool { return t.Address() == s.Address() }
		if i < len(managed) || !slices.ContainsFunc(targets, same) {
			targets = append(targets, s)
		}
	}
	for _, name := range m.Skip {
		if !slices.ContainsFunc(targets, func(t mysqlctl.Server) bool { return t.Name == name }) {
			return nil, fmt.Errorf("the cluster manages no server %.80q: correct --skip, or leave it out", name)
		}
	}
	return targets, nil
}

func (p *Plan) lookAtMember(ctx context.Context, s *server) error {
	return p.on(ctx, s, func(c mysqlctl.Conn) (err error) {
		s.State, err = instance.Need(ctx, c, replicaParts|instance.Settings|instance.Privileges|instance.Group)
		if err != nil {
			return err
		}
		return s.lookAtStatus(ctx, c)
	})
}

// closedSource returns an error for a source that may wait for kingbus to make it writable. After an
// administrator's change of read_only, kingbus would not do that.
func closedSource(name string, st instance.State) error {
	if !st.ReadOnly || st.Channel != nil || len(st.Others) > 0 {
		return nil
	}
	return fmt.Errorf("the source %s is read-only, and must accept writes first: see `kingbus check`", name)
}

// needs returns an error unless the administrator has privileges.
func (s *server) needs(privileges string) error {
	if missing := s.Grants.Missing(privileges); len(missing) > 0 {
		return fmt.Errorf("%s: the administrator lacks privileges. Use another one, or run: GRANT %s ON *.* TO %s%s",
			s.Name, strings.Join(missing, ", "), s.Account, s.Caution())
	}
	return nil
}

// otherReaders returns a text about the clients beside kingbus that read a binlog with an account, or "". link
// is the account of the link.
func (p *Plan) otherReaders(ctx context.Context, user, link string) (string, error) {
	for _, s := range p.servers {
		var hosts []string
		err := p.on(ctx, s, func(c mysqlctl.Conn) (err error) {
			hosts, err = instance.Column(ctx, c, "SELECT host "+fromDumps+" AND user = "+instance.Literal(user))
			return err
		})
		own := 0
		if s == p.source() && user == link {
			own = 1
		}
		if err != nil || len(hosts) > own {
			return fmt.Sprintf("not only kingbus reads the binlog of %s as %s (%s)", s.Name, user,
				strings.Join(hosts, ", ")), err
		}
	}
	return "", nil
}

// accepts reports whether a server accepts a login from this machine.
func (p *Plan) accepts(ctx context.Context, s *server, l Login) (bool, error) {
	err := p.opts.Dial.On(ctx, s.as(l), func(mysqlctl.Conn) error { return nil })
	if wire.IsCode(err, wire.ErAccessDenied) {
		return false, nil
	}
	if wire.FailedInitConnect(err) { // that runs only after the login
		return true, nil
	}
	return err == nil, err
}

// addRequest adds a step that repeats a request to the cluster, which may have an election.
func (p *Plan) addRequest(what string, request func(context.Context) error, commands ...string) {
	p.add(Step{What: what, Commands: commands, run: func(ctx context.Context, op Operator) error {
		return awaitFor(ctx, op, 2*shortPatience, request)
	}})
}

// otherClients returns the clients of the nodes that are neither servers of the plan nor skipped.
func (p *Plan) otherClients(ctx context.Context, skip []string) ([]Client, error) {
	clients, err := p.opts.Cluster.Clients(ctx)
	return slices.DeleteFunc(clients, func(c Client) bool {
		return slices.Contains(skip, c.Name) || slices.ContainsFunc(p.servers, func(s *server) bool {
			return c.UUID == s.State.UUID || instance.MariaUUID(fmt.Sprint(c.ServerID)) == s.State.UUID
		})
	}), err
}

// errNotUnderstood replaces a syntax error, whose text can quote a password.
var errNotUnderstood = Final(errors.New("the server does not understand the statement"))

// lock waits for the statements of another run, which go on after that run was killed. The lock ends with the
// connection.
func lock(ctx context.Context, c mysqlctl.Conn) error {
	row, err := instance.Row(ctx, c, "SELECT GET_LOCK('kingbus command', 5) AS got")
	if err == nil && row["got"] != "1" {
		err = errors.New("a statement of another run of this command has not ended: see SHOW PROCESSLIST")
	}
	return err
}

// namesOf returns the quoted accounts of a user at the source.
func (p *Plan) namesOf(ctx context.Context, user string) ([]string, error) {
	return p.namesAt(ctx, p.source(), user)
}

func (p *Plan) namesAt(ctx context.Context, s *server, user string) (names []string, err error) {
	err = p.on(ctx, s, func(c mysqlctl.Conn) error {
		hosts, err := instance.Column(ctx, c, "SELECT host FROM mysql.user WHERE user = "+instance.Literal(user))
		for _, host := range hosts {
			names = append(names, instance.QuoteAccount(user+"@"+host))
		}
		return err
	})
	return names, err
}
