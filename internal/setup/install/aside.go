package install

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"kingbus/internal/base/machine"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/setup/prepare"
)

// canMakeRoom reports whether the run may stop the server, and move its files out of the way of the restore. That is
// the case for a server as its package has installed it. Any data, or a doubt about that, leaves it to the operator.
func (p *plan) canMakeRoom(ctx context.Context) bool {
	if !p.BeforeCopy || !p.RestartServer || p.state == nil {
		return false
	}
	c, err := p.connect(ctx)
	if err != nil {
		return false
	}
	defer func() { _ = c.Quit() }() // it has only read
	return prepare.IsUnused(ctx, mysqlctl.Over(c))
}

func (p *plan) roomAction() string {
	return "stop " + p.Unit + ", which has no tables, and move the files in " + p.running("datadir") + " aside"
}

// runInRoom makes room, and then runs as on a machine without data. The data directory itself stays, because it may
// be a mount point.
func (p *plan) runInRoom(ctx context.Context) (Result, error) {
	p.Say(p.roomAction())
	stop := []string{"stop", p.Unit}
	if p.socketUnit {
		stop = append(stop, p.Unit+".socket")
	}
	if _, err := machine.Systemctl(ctx, stop...); err != nil {
		return p.out, err
	}
	dir := filepath.Clean(p.running("datadir"))
	old, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".old-")
	if err != nil {
		return p.out, err
	}
	// Unlike a rename, mv also moves to another file system.
	out, err := exec.CommandContext(ctx, "find", dir+"/", "-mindepth", "1", "-maxdepth", "1", "!", "-name",
		"lost+found", "-exec", "mv", "-t", old, "{}", "+").CombinedOutput()
	if err != nil {
		return p.out, fmt.Errorf("move the files in %s to %s: %w: %s. Move the rest yourself, and repeat the command",
			dir, old, err, out)
	}
	p.Say("they are in " + old + ", which you can delete")
	cfg := p.Config
	cfg.RestartServer = false // the restore starts it
	result, err := Run(ctx, cfg)
	if err != nil {
		err = fmt.Errorf("the server is stopped, and its files are in %s. After that, %w", old, err)
	}
	result.Changed, result.Actions = true, append([]string{p.roomAction()}, result.Actions...)
	return result, err
}
