package mysqltest

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"kingbus/test/kit/wait"
)

// maxIdle bounds the idle servers of a process. Each has about 200 MB of memory.
const maxIdle = 8

// Pooled returns the tests of a package, with a pool of servers. Use it in TestMain:
//
//	goleak.VerifyTestMain(mysqltest.Pooled(m))
//
// When a test has passed, the pool resets its servers of MySQL 8.0 and later. Start gives them to later
// tests with the same options, which saves a second of CPU time each. A server is closed instead if it
// is not running, or if the reset leaves any trace of the test: see state.
func Pooled(m *testing.M) interface{ Run() int } { return pooledTests{m} }

type pooledTests struct{ m *testing.M }

func (p pooledTests) Run() int {
	servers.open()
	defer servers.close()
	return p.m.Run()
}

// pool has the servers that tests may use again.
type pool struct {
	mu     sync.Mutex
	on     bool
	idle   []*reusable // the oldest first
	leases map[testing.TB]*lease
}

var servers pool

// reusable is a server of the pool.
type reusable struct {
	inst  *Instance
	key   string // equal for servers that can replace each other
	fresh *state // after the first start
}

// poolKey returns "" if the options ask for a server of the test's own.
func poolKey(o Options) string {
	if o.Flavour == "" {
		o.Flavour = MySQL97
	}
	if o.Own || !o.Flavour.Since80() || o.Port != 0 || o.UUID != "" || o.Host != "" || o.Through != nil ||
		o.Copy != nil {
		return ""
	}
	return fmt.Sprintf("%s %q %q %v %v %v", o.Flavour, o.Args, o.Env, o.Compressed, o.Persist, o.ResolveNames)
}

func (p *pool) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.on, p.leases = true, map[testing.TB]*lease{}
}

func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.idle {
		discard(r.inst)
	}
	p.on, p.idle = false, nil
}

// put keeps a server, and pauses it: the timers of an idle MySQL take 2 to 4 % of a CPU.
func (p *pool) put(r *reusable) {
	r.inst.Pause()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, r)
	if len(p.idle) > maxIdle {
		discard(p.idle[0].inst)
		p.idle = p.idle[1:]
	}
}

func discard(inst *Instance) {
	if err := inst.Close(); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// lease has the pooled servers of one test. They return together, after everything that the test has
// started since its first server has ended. So no process of one test reaches a server of the next.
type lease struct {
	t    testing.TB
	pool *pool       // nil if the package has none
	held []*reusable // guarded by pool.mu
}

func (p *pool) lease(t testing.TB) *lease {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.on {
		return &lease{}
	}
	l := p.leases[t]
	if l == nil {
		l = &lease{t: t, pool: p}
		p.leases[t] = l
		t.Cleanup(l.end)
	}
	return l
}

// take returns an idle server, or nil.
func (l *lease) take(opts Options) *Instance {
	if l.pool == nil {
		return nil
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	key := poolKey(opts)
	i := slices.IndexFunc(l.pool.idle, func(r *reusable) bool { return r.key == key && r.inst.Running() })
	if i < 0 {
		return nil
	}
	r := l.pool.idle[i]
	l.pool.idle = slices.Delete(l.pool.idle, i, i+1)
	l.held = append(l.held, r)
	r.inst.Name = opts.Name
	r.inst.Resume()
	return r.inst
}

// add takes a new server into the pool, if the options allow that.
func (l *lease) add(inst *Instance, opts Options) {
	key := poolKey(opts)
	if l.pool == nil || key == "" {
		return
	}
	fresh, err := inst.readState(l.t.Context())
	if err != nil {
		l.t.Logf("mysqltest: %s cannot be used again: %v", inst.Name, err)
		return
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.held = append(l.held, &reusable{inst, key, fresh})
}

// keeps reports whether end takes care of the server.
func (l *lease) keeps(inst *Instance) bool {
	if l.pool == nil {
		return false
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return slices.ContainsFunc(l.held, func(r *reusable) bool { return r.inst == inst })
}

// end resets the servers of a test that has passed, and closes those of one that has failed.
func (l *lease) end() {
	l.pool.mu.Lock()
	delete(l.pool.leases, l.t)
	held := l.held
	l.pool.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit())
	defer cancel()
	clean := make([]bool, len(held))
	var all sync.WaitGroup
	for i, r := range held {
		if l.t.Failed() {
			break
		}
		all.Go(func() {
			err := r.inst.reset(ctx, r.fresh)
			if err != nil {
				reason, _, _ := strings.Cut(err.Error(), "\n")
				l.t.Logf("mysqltest: %s cannot be used again: %.300s", r.inst.Name, reason)
			}
			clean[i] = err == nil
		})
	}
	all.Wait()
	for i, r := range held {
		if clean[i] {
			l.pool.put(r)
		} else {
			discard(r.inst)
		}
	}
}
