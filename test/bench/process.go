package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"kingbus/test/kit/child"
)

// cpuTime returns the CPU time, user and system, of all threads of a process so far. It is the
// clock behind utime and stime of /proc/PID/stat, in nanoseconds instead of ticks
// (clock_getcpuclockid: the complement of the pid, three bits for the kind of clock, 2 =
// CPUCLOCK_SCHED).
func cpuTime(pid int) (time.Duration, error) {
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &ts); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}

// memory samples the anonymous memory of processes. Peaks are by the phase in which they were seen.
type memory struct {
	mu    sync.Mutex
	phase string
	order []string
	peak  map[string]int64 // bytes
}

func newMemory() *memory { return &memory{peak: map[string]int64{}} }

// enter sets the phase to which later samples belong.
func (m *memory) enter(phase string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.phase = phase
	if _, ok := m.peak[phase]; !ok {
		m.order = append(m.order, phase)
		m.peak[phase] = 0
	}
}

func (m *memory) saw(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.peak[m.phase] = max(m.peak[m.phase], size)
}

// peak is the largest anonymous memory, in bytes, of a phase.
type peak struct {
	phase string
	bytes int64
}

func (m *memory) peaks() []peak {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []peak
	for _, p := range m.order {
		if m.peak[p] > 0 {
			out = append(out, peak{p, m.peak[p]})
		}
	}
	return out
}

const sampleEvery = 20 * time.Millisecond

// watch samples a process until it ends.
func (m *memory) watch(p *child.Process) {
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	for {
		if size, ok := anonymous(p.Cmd.Process.Pid); ok {
			m.saw(size)
		}
		select {
		case <-p.Done:
			return
		case <-tick.C:
		}
	}
}

// anonymous returns RssAnon of /proc/PID/status in bytes.
func anonymous(pid int) (int64, bool) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return 0, false
	}
	for line := range bytes.Lines(text) {
		if rest, ok := bytes.CutPrefix(line, []byte("RssAnon:")); ok {
			if f := bytes.Fields(rest); len(f) == 2 {
				kib, err := strconv.ParseInt(string(f[0]), 10, 64)
				return kib << 10, err == nil
			}
		}
	}
	return 0, false
}

// profile records the whole machine with perf(1) until the returned function is called. perf would
// not follow threads that begin later, so it cannot record one process. The name of the file has
// the pid to filter by: perf report --pid PID -i FILE. Without Config.Profile, profile does
// nothing.
func (b *bench) profile(ctx context.Context, name string, pid int) (stop func() error, err error) {
	if b.cfg.Profile == "" {
		return func() error { return nil }, nil
	}
	file := filepath.Join(b.cfg.Profile, fmt.Sprintf("%s.%d.perf", name, pid))
	cmd := exec.CommandContext(ctx, "perf", "record", "-q", "-F", "999", "-g", "-a", "-o", file)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	p, err := child.Start(cmd)
	if err != nil {
		return nil, fmt.Errorf("profile: %w", err)
	}
	return func() error {
		_ = p.Cmd.Process.Signal(os.Interrupt)
		<-p.Done
		var exit *exec.ExitError
		if p.Err != nil && !errors.As(p.Err, &exit) {
			return fmt.Errorf("profile: %w: %s", p.Err, stderr.String())
		}
		return nil // perf ends with the signal that ended it
	}, nil
}
