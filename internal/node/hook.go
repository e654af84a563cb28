package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/failover/roster"
)

// hookTime limits how long the program of --switch-hook may run.
const hookTime = 10 * time.Second

var errSlowHook = fmt.Errorf("killed at its time limit of %v; let it do slow work in the background", hookTime)

func hookVariable(failover bool) string { return fmt.Sprintf("KINGBUS_FAILOVER=%v", failover) }

// IsHookVariable reports whether NAME=VALUE is the variable that a node gives to --switch-hook. It has the name of
// a setting, so a command in the hook must ignore it.
func IsHookVariable(variable string) bool {
	return variable == hookVariable(true) || variable == hookVariable(false)
}

// runHook runs the program of --switch-hook. The program gets the environment without kingbus's own
// secrets, because a script may log its environment.
func (n *Node) runHook(ctx context.Context, event string, s roster.Switch) error {
	if n.cfg.Source.SwitchHook == "" {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, hookTime, errSlowHook)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.cfg.Source.SwitchHook, event, s.From, s.To)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), isSecret), hookVariable(s.Failover))
	cmd.WaitDelay = time.Second // for the output of processes that the program leaves behind
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		if errors.Is(context.Cause(ctx), errSlowHook) {
			err = errSlowHook
		}
		return fmt.Errorf("%s %s %s %s: %w: %s", n.cfg.Source.SwitchHook, event, s.From, s.To, err, clip(string(out)))
	}
	return nil
}

// ownVoter returns this node's report, without the logins. The hook is not run, because it may change things.
func (n *Node) ownVoter() check.Voter {
	v := check.Voter{Name: n.cfg.Peers.Name, Hook: n.cfg.Source.SwitchHook != "", Forwards: n.cfg.PrimaryListen != ""}
	if v.Hook {
		if _, err := exec.LookPath(n.cfg.Source.SwitchHook); err != nil {
			v.HookError = clip(err.Error())
		}
	}
	return v
}
