package install

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// patience is how long a server or a node may need for its role after its start.
const patience = 5 * time.Minute

func (p *plan) apply(ctx context.Context) error {
	// The handover protects a restart of the source, but must not move its role in the second step.
	handoverLast := p.inSecondStep(p.in(startFile)) || !p.inCluster.managed()
	for _, step := range []struct {
		applies bool
		what    string
		do      func(context.Context) error
	}{
		{true, "", func(context.Context) error { return p.write(p.keys) }},
		{true, "", p.tellCertificate},
		{p.announces, announceAction, func(ctx context.Context) error {
			return p.Cluster.AnnounceKey(ctx, p.inCluster.listed.Name, p.certificate.fingerprint)
		}},
		{true, "", p.writeOptions},
		{p.socketUnit, p.socketAction(), systemctl("disable", "--now", p.Unit+".socket")},
		{p.setsRelay, relayAction, func(ctx context.Context) error { return p.exec(ctx, relayAction) }},
		{!handoverLast, "", p.installHandover},
		{p.restartsServer(), "restart " + p.Unit, p.restartServer},
		{handoverLast, "", p.installHandover},
		{true, "", func(context.Context) error { return p.write(p.settings) }},
		{p.caFile.Path != "", tellCAAction, func(ctx context.Context) error {
			return p.Cluster.PutCAFile(ctx, p.caFile)
		}},
		{true, "", func(context.Context) error { return p.writeNote() }},
		{p.restartsNode(), "", p.restartNode},
	} {
		if !step.applies {
			continue
		}
		if step.what != "" {
			p.Say(step.what)
		}
		if err := step.do(ctx); err != nil {
			return err
		}
	}
	return nil
}

func systemctl(args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := machine.Systemctl(ctx, args...)
		return err
	}
}

func (p *plan) write(files []machine.File) error {
	for _, f := range files {
		p.Say("write " + f.Path)
		if err := f.Write(); err != nil {
			return err
		}
	}
	return nil
}

// writeOptions lets the server's binary confirm each of our options, and otherwise restores the files.
func (p *plan) writeOptions(ctx context.Context) error {
	err := p.write(p.options)
	for _, path := range p.obsolete {
		if err == nil && isCopy(path) {
			p.Say("remove " + path)
		}
		if err == nil {
			err = machine.Remove(path)
		}
	}
	for _, f := range p.options {
		if err == nil && p.sourceOptions.converts() && isCopy(f.Path) { // a newer file would ask for a restart
			err = os.Chtimes(f.Path, time.Time{}, p.copyTime)
		} else if err == nil && slices.Contains(p.shortened, f.Path) && !p.fresh[f.Path] {
			err = os.Chtimes(f.Path, time.Time{}, p.started)
		}
	}
	if err = errors.Join(err, p.confirm(ctx)); err != nil {
		return errors.Join(fmt.Errorf("%w. The option files are as before", err), p.reverse(p.changes(false)))
	}
	return p.saveRollback()
}

func (p *plan) confirm(ctx context.Context) error {
	if p.options == nil {
		return nil
	}
	// Without planned files, Options would silently leave out one that the server cannot read.
	written := map[string]string{}
	for _, f := range p.options {
		written[f.Path] = f.Text
	}
	options, err := p.now.Server.Options(ctx, written)
	if err != nil {
		return err
	}
	for _, ours := range p.ourOptions(options) {
		last, _ := options.Last(ours.Variable)
		if _, isNew := written[ours.File]; isNew && last.Number > 0 && !options.Confirms(last) {
			return fmt.Errorf("`%s --print-defaults` does not end up with %s of %s: check that the user of the "+
				"server may read that file, and that no other file sets the option",
				p.now.Binary, ours.Variable, ours.File)
		}
	}
	return nil
}

func (p *plan) exec(ctx context.Context, statement string) error {
	c, err := p.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Quit() }() // the statement has its response
	_, err = c.Exec(ctx, statement)
	return err
}

func (p *plan) installHandover(ctx context.Context) error {
	if p.handover == nil && !p.startsHandover {
		return nil
	}
	if err := errors.Join(p.write(p.handover), systemctl("daemon-reload")(ctx)); err != nil || !p.startsHandover {
		return err
	}
	p.Say("start " + p.handoverUnit())
	return systemctl("start", p.handoverUnit())(ctx)
}

// restartServer ignores an interrupt until the server replicates as before, because a later run could not tell
// which channels were running.
func (p *plan) restartServer(ctx context.Context) error {
	unit, whole := p.Unit, context.WithoutCancel(ctx)
	if p.state.SemiSync && systemctl("is-active", p.handoverUnit())(whole) != nil {
		stop, err := BeforeStop(whole, unit, p.connect)
		if err != nil {
			return fmt.Errorf("%s was not restarted, because commits could wait at its shutdown: %w", unit, err)
		}
		if stop.Killed != nil {
			p.Say("the server was killed, so that it confirms no waiting commit: " + stop.Killed.Error())
		}
	}
	failed := systemctl("restart", unit)(whole)
	if failed != nil {
		failed = fmt.Errorf("%w; `journalctl -u %s` and the server's error log say why", failed, unit)
		all := p.changes(true)
		if len(all) == 0 {
			return failed
		}
		_ = systemctl("reset-failed", unit)(whole) // the start reports a limit that remains
		if err := errors.Join(p.reverse(all), systemctl("start", unit)(whole)); err != nil {
			return errors.Join(failed, err)
		}
		failed = fmt.Errorf("%w. The server runs again with its earlier option files", failed)
	}
	p.out.ServerRestart = RestartDone
	_ = p.saveRollback() // a file that stays is older than this start
	wasSource, guarded := p.inCluster.source, p.whyNotGuarded() == ""
	err := await(whole, time.Minute, p.resume)
	// After a failed second step, the server no longer waits for kingbus.
	if err == nil && p.waits && guarded && (failed == nil || !p.inSecondStep(p.in(startFile))) {
		err = await(ctx, patience, p.hasRole)
	}
	if err == nil && wasSource && !p.inCluster.source {
		p.Say("the server has handed over: the source is now " + p.inCluster.Source)
	}
	return errors.Join(failed, err)
}

func (p *plan) read(ctx context.Context) (instance.State, error) {
	c, err := p.connect(ctx)
	if err != nil {
		return instance.State{}, err
	}
	defer func() { _ = c.Quit() }() // it has only read
	return instance.Need(ctx, mysqlctl.Over(c), instance.Settings|instance.Channels)
}

// resume starts the channels that skip_slave_start has left stopped, except the one that the leader starts.
func (p *plan) resume(ctx context.Context) error {
	state, err := p.read(ctx)
	for _, c := range p.channels() {
		if t := c.Threads(); err == nil && t.Receiving && t.Applying && (!c.Own() || !health.LeaderStarts(state)) {
			err = p.exec(ctx, state.StartChannel(c.Name()))
		}
	}
	if err != nil {
		return fmt.Errorf("after the restart, check the server and its replication: %w", err)
	}
	return nil
}

// hasRole returns an error until a source is writable again, or has handed over, and a replica replicates
// again. Only then can the next machine hand over to it.
func (p *plan) hasRole(ctx context.Context) error {
	state, err := p.read(ctx)
	if err == nil {
		err = p.lookAtCluster(ctx)
	}
	replicates := p.state.Replicating || !p.state.ReadOnly && state.Channel.Own() // also after a handover
	switch {
	case err != nil:
		return err
	case !p.state.ReadOnly && state.ReadOnly && (p.inCluster.source || p.Cluster == nil):
		return errors.New("kingbus has not made the source writable after its restart: see `kingbus status`")
	case replicates && state.ReadOnly && (!state.Replicating || p.now.MariaDB && state.SemiSync):
		return errors.New("the replica does not replicate after its restart: see `kingbus server list`")
	}
	return nil
}

func (p *plan) restartNode(ctx context.Context) error {
	if err := p.nodeCanStop(ctx); err != nil { // the restart of the server may have taken long
		return err
	}
	p.Say("restart " + p.Node.unit())
	if err := systemctl("restart", p.Node.unit())(ctx); err != nil {
		return err
	}
	p.out.NodeRestart = RestartDone
	if err := await(ctx, patience, p.Node.Ready); err != nil {
		return fmt.Errorf("the node is not ready after its restart, so restart no other node: %w", err)
	}
	return nil
}

// await repeats try until it succeeds, and otherwise returns its last error.
func await(ctx context.Context, limit time.Duration, try func(context.Context) error) error {
	for end := time.Now().Add(limit); ; {
		if err := try(ctx); err == nil || time.Now().After(end) || !notify.Pause(ctx, 250*time.Millisecond) {
			return err
		}
	}
}
