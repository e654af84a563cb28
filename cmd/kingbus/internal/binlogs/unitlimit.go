package binlogs

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
)

// unitTime is TimeoutStartSec of kingbus-backup.service.
const unitTime = 11 * time.Hour

// unitLimit is the time limit of the systemd unit in which a command runs: see sd_notify(3).
type unitLimit struct {
	socket   string // "" unless the unit has NotifyAccess
	extended time.Time
	// isFixed reports whether the site has its own, shorter limit.
	isFixed func() bool
}

func newUnitLimit(p cli.Process) *unitLimit {
	l := &unitLimit{extended: time.Now()}
	l.isFixed = sync.OnceValue(func() bool {
		limit, err := askUnitLimit()
		if err != nil {
			fmt.Fprintf(p.Stderr, "note: the time limit of this unit is unknown, so each progress extends it: %v. "+
				"For a fixed limit, set NotifyAccess=none\n", err)
		}
		return limit > 0 && limit < unitTime
	})
	l.socket = p.Getenv("NOTIFY_SOCKET")
	return l
}

// extend lets the limit begin again, at most once a minute. If that fails, the old limit stays.
func (l *unitLimit) extend() {
	if l.socket == "" || time.Since(l.extended) < time.Minute || l.isFixed() {
		return
	}
	l.extended = time.Now()
	if c, err := net.Dial("unixgram", l.socket); err == nil {
		_ = c.SetDeadline(time.Now().Add(time.Second))
		fmt.Fprintf(c, "EXTEND_TIMEOUT_USEC=%d", unitTime.Microseconds())
		_ = c.Close()
	}
}

// serviceInCgroup finds the innermost service in /proc/self/cgroup.
var serviceInCgroup = regexp.MustCompile(`(?m)/([^/\n]+\.service)$`)

// askUnitLimit returns TimeoutStartSec of this process's unit. It returns 0 for a day or more, and for no limit.
func askUnitLimit() (time.Duration, error) {
	unit := "kingbus-backup.service"
	cgroup, _ := os.ReadFile("/proc/self/cgroup") // without it, the packaged name is the best guess
	if m := serviceInCgroup.FindSubmatch(cgroup); m != nil {
		unit = string(m[1])
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, "systemctl", "show", "--property=TimeoutStartUSec", "--", unit)
	cmd.Env = []string{} // with NOTIFY_SOCKET, systemctl would report its own exit to the unit
	out, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("systemctl show %s: %w", unit, err)
	}
	// systemd prints "1h 30min". Go refuses only its longer units, and "infinity".
	toGo := strings.NewReplacer("TimeoutStartUSec=", "", "min", "m", " ", "", "\n", "")
	limit, _ := time.ParseDuration(toGo.Replace(string(out)))
	return limit, nil
}
