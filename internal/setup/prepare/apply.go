package prepare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/mysql/wire"
)

// Operator is who watches a plan being applied.
type Operator interface {
	// Begin is called before each step, with its index. An error ends Apply.
	Begin(index int) error
	// Note says why a step takes long. After an interrupt, another goroutine may call it.
	Note(text string)
	// ConfirmGTIDs returns nil if the applications run no statement that GTIDs forbid.
	ConfirmGTIDs(ctx context.Context) error
}

// Apply runs the steps. After an error, a new plan has the rest.
func (p *Plan) Apply(ctx context.Context, op Operator) error {
	for i, step := range p.Steps {
		err := op.Begin(i)
		if err == nil {
			err = step.run(ctx, op)
		}
		if err != nil {
			return fmt.Errorf("step %d of %d: %w", i+1, len(p.Steps), err)
		}
	}
	return nil
}

// Reveal puts the passwords of kingbus's accounts into the SQL of the steps.
func (p *Plan) Reveal() {
	for i := range p.Steps {
		p.Steps[i].SQL = p.Steps[i].secret
	}
}

// hide replaces the passwords and their hashes in a statement.
func (p *Plan) hide(statement string) string {
	logins := []Login{p.opts.Account, p.opts.Reads, p.opts.Backup}
	for user, r := range p.opts.Rotated {
		logins = append(logins, Login{user, r.Current})
	}
	for _, l := range logins {
		statement = strings.ReplaceAll(statement, " BY "+instance.Literal(l.Password), " BY '<password>'")
		statement = strings.ReplaceAll(statement, passwordsql.Hash(l.Password), "<hash>")
	}
	return statement
}

func (p *Plan) add(step Step) {
	for _, statement := range step.secret {
		step.SQL = append(step.SQL, p.hide(statement))
	}
	p.Steps = append(p.Steps, step)
}

// addAt adds a step at a server. statements do the same by hand as run.
func (p *Plan) addAt(s *server, what string, statements []string, run func(context.Context, Operator) error) {
	if s.MariaDB() {
		statements = append(passwordsql.LogsOff(statements...), statements...)
	}
	p.add(Step{Server: s.Name, Address: s.Address(), What: what, secret: statements, run: run})
}

// addSQL adds a step that runs statements.
func (p *Plan) addSQL(s *server, what string, statements ...string) {
	p.addAt(s, what, statements, func(ctx context.Context, _ Operator) error {
		return p.endWriting(ctx, s, statements, p.exec(ctx, s, statements...))
	})
}

// endWriting turns super_read_only on again if statements that turn it off have failed with err.
func (p *Plan) endWriting(ctx context.Context, s *server, statements []string, err error) error {
	if err != nil && slices.Contains(statements, instance.AllowWrites) {
		err = errors.Join(err, p.undo(ctx, s, instance.RefuseWrites))
	}
	return err
}

// addWait adds a step that waits until check returns nil.
func (p *Plan) addWait(what string, check func(context.Context) error) {
	p.add(Step{What: what, run: func(ctx context.Context, op Operator) error { return await(ctx, op, check) }})
}

// on calls f with a connection of the administrator.
func (p *Plan) on(ctx context.Context, s *server, f func(mysqlctl.Conn) error) error {
	return p.opts.Dial.On(ctx, s.Server, f)
}

// exec runs statements in one session.
func (p *Plan) exec(ctx context.Context, s *server, statements ...string) error {
	return p.on(ctx, s, func(c mysqlctl.Conn) error { return p.execOn(ctx, c, statements) })
}

func (p *Plan) execOn(ctx context.Context, c mysqlctl.Conn, statements []string) error {
	for _, statement := range statements {
		if _, err := c.Exec(ctx, statement); err != nil {
			return p.explain(statement, err)
		}
	}
	return nil
}

const errPluginInstall = 3883 // "Error installing plugin"

// explain returns the error for a statement that has failed, without its password.
func (p *Plan) explain(statement string, err error) error {
	shown := p.hide(statement)
	switch {
	case shown != statement && wire.IsCode(err, wire.ErParse): // its text quotes the statement
		return fmt.Errorf("%s: the server does not understand this statement", shown)
	case wire.IsCode(err, errWeakPassword):
		l := p.opts.Account
		for _, other := range []Login{p.opts.Reads, p.opts.Backup} {
			if strings.Contains(shown, instance.Literal(other.User)+"@") {
				l = other
			}
		}
		return fmt.Errorf("%s: %w. %s", shown, err, p.passwordAdvice(l))
	case wire.IsCode(err, errPluginInstall, wire.ErServerShutdown):
		return fmt.Errorf("%s: %w. The server may be restarting: wait until it runs, and repeat the command. "+
			"If the error remains, see the server's error log", shown, err)
	}
	return fmt.Errorf("%s: %w", shown, err)
}

// undo runs a statement after a failed step, also if the command was interrupted.
func (p *Plan) undo(ctx context.Context, s *server, statement string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	if err := p.exec(ctx, s, statement); err != nil {
		return fmt.Errorf("run %s on %s, because this command could not: %w", statement, s.Name, err)
	}
	return nil
}

// busyError is an error of a check that time will remove.
type busyError string

func (e busyError) Error() string { return string(e) }

// finalError is an error of a check that time will not remove.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// The times of await.
const (
	patience      = 2 * time.Minute
	shortPatience = 15 * time.Second // while a replica is stopped
	firstNote     = 3 * time.Second
	noteEvery     = 15 * time.Second
	leastPause    = 20 * time.Millisecond
	mostPause     = time.Second
)

// await calls check until it returns nil. It gives up at a finalError, and if check has returned no
// busyError for the time of patience.
func await(ctx context.Context, op Operator, check func(context.Context) error) error {
	return awaitFor(ctx, op, patience, check)
}

// awaitFor is await with another patience.
func awaitFor(ctx context.Context, op Operator, limit time.Duration, check func(context.Context) error) error {
	busy, note := time.Now(), time.Now().Add(firstNote)
	for pause := leastPause; ; pause = min(2*pause, mostPause) {
		err := check(ctx)
		if errors.As(err, new(busyError)) {
			busy = time.Now()
		}
		if err == nil || errors.As(err, new(finalError)) || time.Since(busy) > limit {
			return err
		}
		if time.Now().After(note) {
			op.Note(err.Error())
			note = time.Now().Add(noteEvery)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// command returns a command of kingbus for a shell.
func command(args ...string) string {
	text := "kingbus"
	for _, arg := range args {
		text += " " + input.Shell(arg)
	}
	return text
}
