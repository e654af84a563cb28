package source

import (
	"context"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/wait"
)

// The names of commands in fake.said, and for fake.awaitLocks.
const (
	comLogin    = "login"
	comRegister = "register"
)

// fakeLocks are the locks of a statement that waits for an acknowledgement. A dump request releases them.
type fakeLocks struct {
	from     string // the command before which they are taken; "" once they are held
	released context.Context
	release  context.CancelFunc
}

// lock makes the fake take all locks of takeover.go before a command, or at once for "".
func (f *fake) lock(from string) {
	released, release := context.WithCancel(f.t.Context())
	f.change(func() { f.locks = &fakeLocks{from, released, release}; clear(f.said) })
}

// awaitLocks lets only user variables pass while the locks are held.
func (f *fake) awaitLocks(command string) {
	var released <-chan struct{}
	f.change(func() {
		if l := f.locks; l != nil && (l.from == "" || l.from == command) {
			l.from, released = "", l.released.Done()
		}
	})
	if released != nil && (!strings.Contains(command, " @") || strings.Contains(command, "@@")) {
		<-released
	}
}

// TestLockedSource: a new leader follows the source, at whichever step the locks are taken.
func TestLockedSource(t *testing.T) {
	for _, from := range []string{
		comLogin, "SELECT @@GLOBAL.GTID_EXECUTED", showVariables, "SHOW BINARY LOGS", comRegister,
	} {
		runBubble(t, from, func(t *testing.T) {
			c := newCrowd(t)
			p := c.start(1)
			c.lock(from)
			began := time.Now()
			c.lead(p)
			if took := time.Since(began); took > 2*lockedAfter {
				t.Errorf("the link has begun after %s of virtual time", took)
			}
			c.followed.Store(true)
			c.sessions()
			c.change(func() {
				if !c.said[comRegister] || !c.cfg.Standby.Alive() || !p.Status().Connected || len(c.dumps) != 2 {
					t.Errorf("after the takeover: %v, %+v", c.said, p.Status())
				}
			})
		})
	}
}

// TestStandbyOutlastsPuller: the next Puller gets the session, unless it must connect in another way.
func TestStandbyOutlastsPuller(t *testing.T) {
	for _, security := range []string{"", "stricter"} {
		runBubble(t, "security="+security, func(t *testing.T) {
			c := newCrowd(t)
			_, stop := start(t, c.cfg)
			c.sessions()
			stop()
			c.followed.Store(false)
			c.lock("")
			time.Sleep(time.Hour)
			c.cfg.Security = security
			if security == "" {
				c.lead(c.start(1))
			} else {
				c.start(0)
			}
		})
	}
}

// TestReach: only a reply of the standby session shows that a source without logins is not lost.
func TestReach(t *testing.T) {
	const first, semiSync = 2 * time.Second, "rpl_semi_sync_source_enabled"
	for name, tc := range map[string]struct {
		fault        func(*crowd)
		locked, lost bool
		within       time.Duration // virtual time
	}{
		"healthy": {func(*crowd) {}, false, false, 0},
		"locked":  {func(c *crowd) { c.lock("") }, true, false, lockedAfter},
		"slow, without semi-sync": {func(c *crowd) {
			delete(c.m.source.Variables, semiSync)
			c.lock("")
			time.AfterFunc(2*lockedAfter, c.locks.release)
		}, false, false, 2 * lockedAfter},
		"no port": {func(c *crowd) { _ = c.ln.Close() }, true, false, 0},
		"frozen":  {func(c *crowd) { c.lock(""); c.muted.Store(true) }, false, true, first},
		"killed":  {func(c *crowd) { _ = c.ln.Close(); c.hangUp() }, false, true, 0},
	} {
		runBubble(t, name, func(t *testing.T) {
			c := newCrowd(t)
			c.m.source.Variables[semiSync] = "ON"
			p := c.start(1)
			tc.fault(c)
			began := time.Now()
			locked, err := p.Reach(t.Context(), first)
			if took := time.Since(began); locked != tc.locked || IsSilent(err) != tc.lost || took > tc.within {
				t.Errorf("after %s: locked is %t, error %v", took, locked, err)
			}
		})
	}
}

// TestStaleFacts changes the source after the last link has recorded its facts.
func TestStaleFacts(t *testing.T) {
	for want, change := range map[string]func(*fake){
		"gtid_mode has changed":    func(f *fake) { f.answers["SELECT @@GLOBAL.GTID_MODE"] = "ON_PERMISSIVE" },
		"server_id has changed":    func(f *fake) { f.answers["SELECT @@GLOBAL.SERVER_ID"] = "12" },
		"server_uuid has changed":  func(f *fake) { f.answers[showVariables] = []any{"server_uuid", "other"} },
		"over the standby session": func(f *fake) { f.files = nil },
	} {
		runBubble(t, want, func(t *testing.T) {
			c := newCrowd(t)
			c.cfg.Retry = Backoff{time.Hour, time.Hour}
			p := c.start(1)
			c.change(func() { change(c.fake) })
			c.lock("")
			c.m.setLead(context.Background())
			awaitError(t, p, want)
			if st := p.Status(); st.Diverged || st.Connected {
				t.Errorf("status %+v", st)
			}
		})
	}
}

// TestStandbyIsSpared has the cases in which a leader without a link keeps its session.
func TestStandbyIsSpared(t *testing.T) {
	for name, fault := range map[string]func(*crowd){
		"a refused login": func(c *crowd) {
			c.refusal.Store(wire.Errorf(wire.ErHostNotPrivileged, "Not allowed"))
			c.refusals.Store(always)
		},
		"a full disk": func(c *crowd) { c.full.Store(true); c.lock("") },
	} {
		runBubble(t, name, func(t *testing.T) {
			c := newCrowd(t)
			p := c.start(1)
			fault(c)
			c.m.setLead(context.Background())
			wait.For(t, "an error", func() error { return wait.That(p.Status().Error != "", "there is none") })
			if len(c.requests()) != 1 || !c.cfg.Standby.Alive() {
				t.Errorf("the session was taken: %+v", p.Status())
			}
		})
	}
}

// TestMayBeLocked: only a lasting hang at a source with the semi-sync plugin gets LockedAdvice.
func TestMayBeLocked(t *testing.T) {
	for _, plugin := range []string{"rpl_semi_sync_source", "other"} {
		runBubble(t, plugin, func(t *testing.T) {
			c := newCrowd(t)
			c.m.source.Variables[plugin+"_enabled"] = "OFF"
			c.cfg.Dialer = &dialer.Dialer{Policy: c.cfg.Dialer.Policy}
			t.Cleanup(c.cfg.Dialer.Close)
			c.followed.Store(false)
			p := c.start(0)
			c.lock("")
			if _, err := p.Reach(t.Context(), time.Second); !IsSilent(err) || p.MayBeLocked() {
				t.Errorf("after one slow login: %v, %t", err, p.MayBeLocked())
			}
			time.Sleep(time.Minute)
			if got := p.MayBeLocked(); got != (plugin != "other") {
				t.Errorf("after a minute: %t", got)
			}
		})
	}
}

// TestAdvance: a promoted server is locked before its first link. It is followed only if it has all transactions.
func TestAdvance(t *testing.T) {
	for name, complete := range map[string]bool{"complete": true, "behind": false} {
		runBubble(t, name, func(t *testing.T) {
			c := newCrowd(t)
			c.cfg.Retry = Backoff{time.Hour, time.Hour}
			c.change(func() {
				c.answers["SELECT @@GLOBAL.SERVER_UUID"] = "b" + fakeUUID[1:]
				if !complete {
					c.answers["SELECT @@GLOBAL.GTID_EXECUTED"] = ""
				}
			})
			login := Administrator{Host: c.cfg.Host, Port: c.cfg.Port, User: replUser, Password: replPassword}
			if err := c.cfg.Standby.Advance(t.Context(), c.cfg, login); err != nil {
				t.Fatal(err)
			}
			c.followed.Store(false)
			p := c.start(1)
			c.lock("")
			c.m.setLead(context.Background())
			if complete {
				c.awaitRequests(p, 2)
			} else {
				awaitError(t, p, "lacks transactions")
			}
		})
	}
}
