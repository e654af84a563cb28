package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/password"
)

// At each moment of a rotation, each server accepts the password that the cluster stores for it:
//
//  1. The cluster stores the new password, so that another run continues with the same one.
//  2. Each server gets it as a second password.
//  3. The cluster begins to use it, in one change of its settings.
//  4. Each server discards the old password.
//
// The statements are not in the binlog. So no step waits for a replica or for an acknowledgement, and a server
// that was left out keeps its password when it replicates again.

// RotateOptions say which passwords to change.
type RotateOptions struct {
	Members
	// Users are the accounts. The default is those with which the nodes log in.
	Users []string
	// Backup is the account for backups. It is among the default ones if it is in Files.
	Backup string
	// Password is the new password. "" gives each account a random one.
	Password string
	// Backups adds the account for backups to the default of Users.
	Backups bool
	// KeepOld leaves the old passwords valid until the next run.
	KeepOld bool
	// Files has the files on this machine that get a new password, by user. Save writes one.
	Files map[string]string
	Save  func(file, password string) error
	// Timer is the password file of this machine's backup timer, or "".
	Timer string
}

// rotation is the plan for one account.
type rotation struct {
	*Plan
	RotateOptions
	login Login // with the new password
	// unfinished is the password of an earlier run, or "".
	unfinished string
	found      map[*server]identities
	// managing are the servers that kingbus manages with this account.
	managing []string
	// reused and absent are those of password.RotationStage.
	reused bool
	absent []string
}

// NewRotation returns the plan that changes the passwords of kingbus's accounts. It changes nothing.
func NewRotation(ctx context.Context, o RotateOptions) (*Plan, error) {
	all, err := o.Cluster.Passwords(ctx)
	if err != nil {
		return nil, err
	}
	if all.Encrypted { // only backups need a file
		o.Files = map[string]string{o.Backup: o.Files[o.Backup]}
	}
	p, managed, err := o.survey(ctx, all.ReadsFrom)
	if err != nil {
		return nil, err
	}
	for _, s := range p.servers {
		if err := p.checkRotatable(s); err != nil {
			return nil, err
		}
	}
	absent, err := p.absentBackup(ctx, o)
	if err != nil {
		return nil, err
	}
	var rotations []*rotation
	for _, user := range o.users(all) {
		if len(o.Users) == 0 && slices.Contains(absent, user) {
			p.warn("no server has the account %s, so %s gets no password", user, o.Files[user])
			continue
		}
		r := &rotation{Plan: p, RotateOptions: o, unfinished: all.Rotated[user].Next, found: map[*server]identities{}}
		r.absent = absent
		r.login = Login{user, cmp.Or(o.Password, r.unfinished, NewPassword(""))}
		for _, s := range managed {
			if s.User == user && !slices.Contains(o.Skip, s.Name) {
				r.managing = append(r.managing, s.Name)
			}
		}
		if err := r.check(ctx, all); err != nil {
			return nil, err
		}
		r.planAdding()
		rotations = append(rotations, r)
	}
	for _, r := range rotations {
		r.planUse()
	}
	p.add(Step{What: "wait until the nodes log in with the new passwords", run: p.awaitNewLogins})
	for _, r := range rotations {
		r.planDiscarding()
	}
	for _, r := range rotations {
		r.planEnd()
	}
	return p, p.warnOfOldPasswords(ctx, o)
}

// absentBackup returns the account for backups if no server has it.
func (p *Plan) absentBackup(ctx context.Context, o RotateOptions) ([]string, error) {
	for _, s := range p.servers {
		if names, err := p.namesAt(ctx, s, o.Backup); err != nil || names != nil {
			return nil, err
		}
	}
	return []string{o.Backup}, nil
}

// users returns the accounts to change.
func (o RotateOptions) users(all password.Passwords) []string {
	if len(o.Users) > 0 {
		return slices.Compact(slices.Sorted(slices.Values(o.Users)))
	}
	if o.Backups || o.Files[o.Backup] != "" {
		return append(slices.Clone(all.Users), o.Backup)
	}
	return all.Users
}

// replicatesAccounts reports whether only the source gets the statements. A managed service refuses
// sql_log_bin, and Galera ignores it.
func (p *Plan) replicatesAccounts() bool { return p.source().Service() != "" || p.source().Grouped() }

func (p *Plan) checkRotatable(s *server) error {
	if !hasDualPasswords(s.State) {
		return fmt.Errorf("%s has the version %s, whose accounts have only one password: "+
			"see docs/security.md#rotate-the-mysql-passwords",
			s.Name, s.Version)
	}
	privileges := "SELECT, CREATE USER, PROCESS"
	switch {
	case p.replicatesAccounts():
	case !s.MariaDB():
		privileges += ", SYSTEM_VARIABLES_ADMIN, CONNECTION_ADMIN, SYSTEM_USER"
	case s.Manageable():
		privileges += ", BINLOG ADMIN, READ_ONLY ADMIN"
	}
	if err := s.needs(privileges); err != nil {
		return err
	}
	if s.passwords.RefusesHashes {
		return fmt.Errorf("%s would refuse the hash of the old password: %s", s.Name, passwordsql.AllowHashes)
	}
	return nil
}

// check looks at the account on each server, and returns the first obstacle.
func (r *rotation) check(ctx context.Context, all password.Passwords) error {
	const others = "name the other accounts with --account"
	switch user := r.login.User; {
	case user == r.Admin.User:
		return fmt.Errorf("the administrator %s would lose its own password: give another --user, or %s", user, others)
	case user == all.Link && all.ByCommand:
		return fmt.Errorf("source-password-command prints the password of %s: %s", user, others)
	case user == r.Backup && r.Files[user] == "" && r.Password == "" && !r.Backups:
		return fmt.Errorf("the backups need the new password of %s. Give --backups if all of them get it from a "+
			"node, or --backup-password-file, or choose it with --new-password-file", user)
	case user == r.Backup && r.Files[user] == "" && r.Password == "" && (all.Backup == nil || all.Backup.User != user):
		return fmt.Errorf("the cluster does not store the password of %s: give --backup-password-file instead of "+
			"--backups", user)
	case user == r.Backup && r.Backups: // all of them get it from a node
	case user == r.Backup:
		r.warn("give the new password of %s to each other machine or job that creates backups", user)
	case !slices.Contains(all.Users, user):
		return fmt.Errorf("%.80q is no account of kingbus. The nodes use %s", user, strings.Join(all.Users, ", "))
	case user == all.Link && all.OwnLink:
		r.warn("the cluster stores the new password of %s, and it overrides source-password-file", user)
	case user == all.Reads && all.Rotated[user].Current == "":
		r.warn("the cluster stores the new password of %s, and it overrides reads-password-file", user)
	}
	if err := r.stage(password.Begin).Check(); err != nil {
		return err
	}
	for _, s := range r.servers {
		if err := r.on(ctx, s, func(c mysqlctl.Conn) error { return r.checkAt(ctx, c, s) }); err != nil {
			return err
		}
	}
	maps.DeleteFunc(r.found, func(_ *server, ids identities) bool { return ids == nil })
	if r.found[r.source()] == nil && r.login.User == all.Link || len(r.found) == 0 {
		creates := "kingbus server prepare"
		if slices.Contains(all.Logins, r.login.User) {
			creates = "kingbus user reads-sql NAME"
		}
		return fmt.Errorf("%s has no account %s: create it with `%s`, or %s", r.Source, r.login.User, creates, others)
	}
	if r.unfinished == r.login.Password {
		r.warn("this continues an unfinished rotation of %s, with the same new password", r.login.User)
	}
	shared, err := r.otherReaders(ctx, r.login.User, all.Link)
	if err == nil && shared != "" && !r.KeepOld && all.Rotated[r.login.User].Current != r.login.Password {
		err = fmt.Errorf("%s. Give --keep-old, update the other clients, and run the command again without it", shared)
	}
	return err
}

func (r *rotation) checkAt(ctx context.Context, c mysqlctl.Conn, s *server) (err error) {
	r.found[s], err = readIdentities(ctx, c, r.login.User)
	switch unmet := unmetRules(s.Variables, r.login.Password); {
	case err != nil:
		return err
	case r.found[s] == nil && slices.Contains(r.managing, s.Name):
		return fmt.Errorf("it has no account %s: create it with `kingbus server prepare`", r.login.User)
	case r.found[s] != nil && len(unmet) > 0:
		return fmt.Errorf("its password policy would refuse the new password (%s). %s", strings.Join(unmet, ", "),
			chooseAdvice)
	case r.found[s].dual() && r.unfinished != r.login.Password:
		if r.unfinished != "" {
			return errors.New("another rotation is unfinished: first run the command without --new-password-file")
		}
		return r.thirdPassword()
	}
	r.reused = r.reused || r.found[s].have(passwordsql.Hash(r.login.Password))
	_, err = r.found[s].adding(s, r.login.Password)
	return err
}

const chooseAdvice = "Choose one with --account and --new-password-file"

func (r *rotation) thirdPassword() error {
	return Final(fmt.Errorf("%s has two passwords already, and a third one would replace the older. Store the "+
		"newer one with `kingbus server change`, and remove the older: "+
		"see docs/security.md#rotate-the-mysql-passwords", r.login.User))
}

func (r *rotation) stage(name string) password.RotationStage {
	return password.RotationStage{
		Stage: name, User: r.login.User, Password: r.login.Password, Replaces: r.unfinished, Servers: r.managing,
		Unlogged: true, Reused: r.reused, Absent: r.absent,
	}
}

func (r *rotation) planStage(name, what string) {
	r.addRequest(what, func(ctx context.Context) error { return r.Cluster.AdvanceRotation(ctx, r.stage(name)) })
}

func (r *rotation) planAdding() {
	r.planStage(password.Begin, "store a new password for "+r.login.User+" in the cluster")
	for _, s := range r.servers {
		switch {
		case r.found[s] == nil:
		case r.replicatesAccounts() && s != r.source():
			r.addWait("wait until "+s.Name+" has the new password of "+r.login.User, func(ctx context.Context) error {
				return r.on(ctx, s, func(c mysqlctl.Conn) error { return r.replicated(ctx, c, s) })
			})
		default:
			r.planAlter(s, "accept the old and the new password of "+r.login.User, false)
		}
	}
}

// replicated returns nil once a replica has the new password. It avoids failed logins, which can lock an account.
func (r *rotation) replicated(ctx context.Context, c mysqlctl.Conn, s *server) error {
	ids, err := readIdentities(ctx, c, r.login.User)
	has := ids.dual()
	if err == nil && !has && r.unfinished != "" {
		has, err = r.accepts(ctx, s, r.login)
	}
	if err == nil && !has {
		err = busyError("it has not applied the ALTER USER of the source yet")
	}
	return err
}

func (r *rotation) planUse() {
	r.planStage(password.Use, "use the new password of "+r.login.User)
	files := []string{r.Files[r.login.User]}
	if r.login.User == r.Backup {
		r.rotatesBackup, files = true, append(files, r.Timer)
	}
	for _, file := range slices.Compact(files) {
		if file != "" {
			r.add(Step{What: "write it into " + file, run: func(context.Context, Operator) error {
				return r.Save(file, r.login.Password)
			}})
		}
	}
}

// RotatesBackup reports whether a rotation changes the account for backups.
func (p *Plan) RotatesBackup() bool { return p.rotatesBackup }

func (r *rotation) planDiscarding() {
	for _, s := range r.servers {
		if !r.KeepOld && r.found[s] != nil && (!r.replicatesAccounts() || s == r.source()) {
			r.planAlter(s, "discard the old password of "+r.login.User, true)
		}
	}
}

// planEnd keeps the rotation open for a server that was left out, because it may have both passwords.
func (r *rotation) planEnd() {
	if !r.KeepOld && len(r.Skip) == 0 {
		r.planStage(password.End, "end the rotation of "+r.login.User)
	}
}

// planAlter adds the step that adds the new password at a server, or discards the old one.
func (r *rotation) planAlter(s *server, what string, discard bool) {
	shown, _ := r.found[s].hidden().adding(s, "<password>") // checkAt has returned the error
	shown = strings.ReplaceAll(shown, passwordsql.Hash("<password>"), "<new hash>")
	if discard {
		shown = r.found[s].hidden().discarding(s.MariaDB())
	}
	r.addAt(s, what, r.around(s.State, shown), func(ctx context.Context, op Operator) error {
		return awaitFor(ctx, op, shortPatience, func(ctx context.Context) error {
			return r.on(ctx, s, func(c mysqlctl.Conn) error { return r.alter(ctx, c, s, discard) })
		})
	})
}

// alter reads the account again, under a lock. The statement of an interrupted or a concurrent run may have
// changed it, and the same statement a second time would remove the password that the nodes use.
func (r *rotation) alter(ctx context.Context, c mysqlctl.Conn, s *server, discard bool) error {
	if !s.On("wsrep_on") { // Galera has no such locks
		if err := lock(ctx, c); err != nil {
			return err
		}
	}
	all, err := r.Cluster.Passwords(ctx)
	if now := all.Rotated[r.login.User]; now.Next != r.login.Password || discard && now.Current != now.Next {
		return cmp.Or(err, Final(password.ErrOtherRotation))
	}
	ids, err := readIdentities(ctx, c, r.login.User)
	if err != nil {
		return err
	}
	switch accepted, err := r.accepts(ctx, s, r.login); {
	case err != nil:
		return err
	case accepted && discard && ids.dual():
		return r.change(ctx, c, s, ids.discarding(s.MariaDB()))
	case accepted:
		return nil
	case discard:
		return Final(errors.New("it refuses the new password from this machine, so it keeps the old one"))
	case ids.dual():
		return fmt.Errorf("it refuses the new password from this machine. If this is a node: %w", r.thirdPassword())
	}
	adding, err := ids.adding(s, r.login.Password)
	if err != nil {
		return Final(err)
	}
	return r.change(ctx, c, s, adding)
}

// closeAgain is instance.RefuseWrites, unless a failover has just made the server writable.
const closeAgain = "SET GLOBAL super_read_only = @@GLOBAL.read_only"

// around returns an account statement with those that it needs at a server.
func (r *rotation) around(st instance.State, statement string) []string {
	if r.replicatesAccounts() {
		return []string{statement}
	}
	statements := st.Unlogged(statement)
	if i := slices.Index(statements, instance.RefuseWrites); i >= 0 {
		statements[i] = closeAgain
	}
	return statements
}

// change runs an account statement. The role of the server may have changed since the plan.
func (r *rotation) change(ctx context.Context, c mysqlctl.Conn, s *server, statement string) error {
	st, err := instance.Need(ctx, c, instance.Settings|instance.Channels)
	if err != nil {
		return err
	}
	if err := r.idle(ctx); err != nil {
		return err
	}
	view, err := r.Cluster.View(ctx)
	if view.Source == s.Address() || view.Source == r.view.Source && s == r.source() {
		err = cmp.Or(err, closedSource(s.Name, st))
	}
	if err != nil {
		return err
	}
	// Logins can wait behind an account statement that waits for a lock.
	statements := append([]string{"SET lock_wait_timeout = 1"}, r.around(st, statement)...)
	if err = c.ExecAll(ctx, statements...); err == nil {
		return nil
	}
	switch {
	case wire.IsCode(err, wire.ErParse):
		err = errNotUnderstood
	case wire.IsCode(err, errWeakPassword):
		err = Final(fmt.Errorf("%w. %s", err, chooseAdvice))
	}
	if slices.Contains(statements, closeAgain) {
		err = errors.Join(err, r.undo(ctx, s, closeAgain))
	}
	return fmt.Errorf("ALTER USER: %w", err)
}

// settleTime is how long the nodes get to complete their logins with the old password, and to try the new one.
const settleTime = 2 * time.Second

func (p *Plan) awaitNewLogins(ctx context.Context, op Operator) error {
	if !notify.Pause(ctx, settleTime) || p.view.Stopped {
		return context.Cause(ctx)
	}
	return p.awaitVoters(ctx, op)
}

// warnOfOldPasswords names the accounts and servers that keep the old passwords.
func (p *Plan) warnOfOldPasswords(ctx context.Context, o RotateOptions) error {
	if names, err := p.namesOf(ctx, o.Backup); err != nil {
		return err
	} else if names != nil && len(o.Users) == 0 && o.Files[o.Backup] == "" && !o.Backups {
		p.owe("%s keeps its password, unless you give --backups or --backup-password-file", o.Backup)
	}
	if p.replicatesAccounts() {
		if len(o.Skip) > 0 && !o.KeepOld {
			return errors.New("a skipped server would lose the old password by replication: also give --keep-old")
		}
		return nil
	}
	for _, name := range o.Skip {
		p.owe("%s keeps the old passwords. kingbus can still manage it, but cannot rebuild it or forward reads to it",
			name)
	}
	others, err := p.otherClients(ctx, o.Skip)
	for _, c := range others {
		p.warn("%s from %s reads the binlog. If it is a replica, it keeps the old passwords without --replica",
			c.User, c.Address)
	}
	return err
}
