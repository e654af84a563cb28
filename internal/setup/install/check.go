package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"kingbus/internal/base/machine"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/mysql/service"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
)

// check returns all obstacles.
func (p *plan) check(ctx context.Context) error {
	nextOptions, err := p.now.Server.Options(ctx, p.plannedFiles)
	if err != nil {
		return err
	}
	p.refuseOverrides(nextOptions)
	if p.restartsServer() {
		p.refuseRestart(nextOptions)
	}
	if p.restartsNode() && p.obstacles == nil {
		return p.nodeCanStop(ctx)
	}
	return errors.Join(p.obstacles...)
}

// nodeCanStop waits a little, because the node of another machine may just have restarted.
func (p *plan) nodeCanStop(ctx context.Context) error {
	if err := await(ctx, 30*time.Second, p.Node.CanStop); err != nil {
		return fmt.Errorf("the node must not restart now: %w. Repeat the command later, or without the restart", err)
	}
	return nil
}

// ourOptions returns the last option of our files for each variable.
func (p *plan) ourOptions(o *service.Options) (ours []service.Option) {
	for _, option := range o.All {
		if (p.isOurs(option) || isCopy(option.File)) && !portable.AddsUp(option.Variable) {
			ours = slices.DeleteFunc(ours, func(other service.Option) bool { return other.Variable == option.Variable })
			ours = append(ours, option)
		}
	}
	return ours
}

// refuseOverrides refuses the lines that override what kingbus needs. The operator may override the source's options,
// and our tuning.
func (p *plan) refuseOverrides(nextOptions *service.Options) {
	for _, ours := range p.ourOptions(nextOptions) {
		last, _ := nextOptions.Last(ours.Variable)
		// At MariaDB, a certificate turns TLS on, and a later skip_ssl turns it off again.
		if ssl, set := nextOptions.Last("ssl"); ours.Variable == "ssl_cert" && set && !nextOptions.On("ssl") &&
			slices.Index(nextOptions.All, ssl) > slices.Index(nextOptions.All, ours) {
			last = ssl
		}
		replaced := last.Variable == ours.Variable && slices.Contains(tuning, ours.Variable)
		if replaced || isCopy(ours.File) || service.Same(last.Setting, ours.Setting) {
			continue
		}
		what, fix := ours.Variable+" = "+ours.Setting, "remove it there"
		if last.Persisted {
			fix = "run RESET PERSIST " + last.Name
		}
		p.refuse("%s overrides %s of %s: %s", last.Place(), what, filepath.Base(ours.File), fix)
	}
	for path := range p.files {
		reads := func(o service.Option) bool { return o.File == path }
		lines, _ := optionfile.Parse(path, p.files[path].Text)
		switch _, planned := p.plannedFiles[path]; {
		case planned || lines == nil || slices.ContainsFunc(nextOptions.All, reads):
		case filepath.Base(path) == includedFile:
			p.refuse("the server does not read %s: %s", path, includeAdvice(path))
		case filepath.Ext(path) == ".cnf" && (hasOurName(path) || isCopy(path)):
			p.refuse("the server does not read %s: check its owner, its mode and its group [mysqld]", path)
		}
	}
}

// needsRestart reports whether the running server lacks something that it gets only at a start.
func (p *plan) needsRestart() bool {
	unread := slices.DeleteFunc(slices.Clone(p.options), func(f machine.File) bool {
		return p.sourceOptions.converts() && isCopy(f.Path) || slices.Contains(p.shortened, f.Path)
	})
	for path, f := range p.files {
		if p.fresh[path] {
			unread = append(unread, f)
		}
	}
	return slices.ContainsFunc(unread, func(f machine.File) bool {
		if filepath.Base(f.Path) == startFile || isCopy(f.Path) {
			return true
		} else if !hasOurName(f.Path) || filepath.Ext(f.Path) != ".cnf" {
			return false
		}
		lines, _ := optionfile.Parse(f.Path, f.Text) // service.Options has reported any error
		return slices.ContainsFunc(lines, func(l optionfile.Line) bool {
			option := p.now.Resolve(l)
			if last, set := p.now.Last(option.Variable); f.Path == p.tuningPath() && set && !p.isOurs(last) {
				return false
			}
			if option.Variable == "log_bin" {
				option.Setting = "ON"
			}
			return !slices.Contains(withoutRestart, option.Variable) &&
				!service.Same(p.running(option.Variable), option.Setting)
		})
	})
}

// whyNotGuarded returns why nobody would give the server its role after a start, or "".
func (p *plan) whyNotGuarded() string {
	s := p.inCluster
	switch code := s.SemiSync.Code; {
	case p.Cluster == nil && p.Followed:
	case p.Cluster == nil:
		return "this machine has no node that could say whether kingbus manages the server: give --admin, or --followed"
	case !s.managed():
		return "kingbus does not manage the server yet: run `kingbus server prepare`"
	case s.listed.Unguarded != "" || s.LeavesAlone:
		return "kingbus may not change the role of the server: " + cmp.Or(s.listed.Unguarded, "failover is follow")
	case s.source && !s.Connected:
		return "kingbus does not follow the server: run `kingbus server prepare`, or see `kingbus source show`"
	case s.source && code != semisync.CodeWaiting && code != semisync.CodeDisabled:
		return "kingbus cannot acknowledge the commits of the server: see `kingbus source show`"
	}
	return ""
}

// refuseRestart refuses a restart after which applications would wait, or that would cause a failover.
func (p *plan) refuseRestart(nextOptions *service.Options) {
	const refusal = "the server must not restart now, because "
	s, start := p.inCluster, p.in(startFile)
	options := nextOptions
	if !p.waits { // nextOptions also has the settings that still wait for the second step
		options = p.now
	}
	closes := !p.state.ReadOnly && (options.On("read_only") || options.On("super_read_only"))
	stalls := p.now.MariaDB && p.waits && len(p.channels()) > 0
	chain := s.SemiSync.Chain
	switch why := p.whyNotGuarded(); {
	case s.switching:
		p.refuse(refusal + "a switchover or a failover is in progress: repeat the command after its end")
	case (closes || stalls) && why != "":
		p.refuse(refusal+"it would then wait for kingbus, and %s", why)
	case !s.source && len(p.channels()) > 0 && chain != nil && chain.Policy != acking.PolicyDegrade &&
		len(chain.Have) <= chain.Replicas:
		p.refuse(refusal + "the commits of the source wait for this replica: first lower the setting acknowledge")
	case s.source && s.managed() && p.waits && !p.handsOver && !p.startsHandover && !p.inSecondStep(start):
		p.refuse(
			refusal + "it is the source, and has no handover: first run `kingbus switchover NAME` with " +
				"another server, or follow docs/restart.md#other-setups",
		)
	}
}

// inSecondStep reports whether a MariaDB still runs without the settings in its start file. kingbus does not replace
// such a source, because it could start writable.
func (p *plan) inSecondStep(start string) bool {
	_, planned := p.plannedFiles[start]
	return planned || p.fresh[start]
}

const again = "`kingbus server install"

// next returns the next step of the operator.
func (p *plan) next() string {
	switch {
	case p.DryRun && p.out.Changed:
		return "run the command without --dry-run, or give these files to your configuration management"
	case p.out.ServerRestart == RestartNeeded:
		return "the server needs a restart, which interrupts its clients: run " + again + " --restart`"
	case p.out.NodeRestart == RestartNeeded && p.needsEachVoter():
		return p.nextForServer() + ". The node gets its memory limit with a restart, during which its cluster would " +
			"have no majority: when there are three voters, run " + again + " --restart-node`"
	case p.out.NodeRestart == RestartNeeded:
		return "the node needs a restart for its memory limit: run " + again + " --restart-node`. After that: " +
			p.nextForServer()
	}
	return p.nextForServer()
}

func (p *plan) nextForServer() string {
	switch {
	case p.BeforeCopy && !p.noData && (p.now.MariaDB || p.sourceOptions.given.Text != ""):
		return fmt.Sprintf("stop %s, move the files in %s aside, and run %s --before-copy`", p.Unit,
			p.now.Get("datadir"), again)
	case p.BeforeCopy:
		return fmt.Sprintf("on this machine, run `kingbus restore into %s --to latest --replica --start %s`",
			p.now.Get("datadir"), p.Unit)
	case p.state == nil:
		return "start " + p.Unit + ", and repeat this command"
	case p.out.Pending:
		return p.whyNotGuarded() + ". Then run " + again + " --restart` again, which makes the server wait for " +
			"kingbus after each start"
	case !p.inCluster.managed() && !p.Followed:
		return "when each database machine has had this command, run `kingbus server prepare` on a node"
	}
	return "this machine is complete. When all servers are prepared, run `kingbus check --alike`"
}
