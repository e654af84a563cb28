package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/wait"
)

// TestPlacement: with real servers and real round trips, the leader moves into the source's zone, and follows
// a switchover. Each move takes a minute or two, so only `make soak` runs this. CI has the simulation.
func TestPlacement(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	if !need.More(t, false, true) {
		return
	}
	need.Root(t)
	need.Program(t, "ip")
	b := &bench{cfg: Config{Kingbus: filepath.Join(t.TempDir(), "kingbus"), Out: io.Discard}, password: rand.Text()}
	product.Build(t, b.cfg.Kingbus)
	err := b.runPhase(t.Context(), Phase{run: func(b *bench, ctx context.Context) error {
		return b.inZones(func() error {
			return b.withTrio(ctx, (*trio).startKingbus, func(all *trio) error { return all.followSource(ctx) })
		})
	}})
	if err != nil {
		t.Fatal(err)
	}
}

// followSource uses no `node transfer`, because that suspends the placement.
func (t *trio) followSource(ctx context.Context) error {
	set := func(mode string) error {
		_, err := t.nodes[0].run(ctx, "", "config", "set", "leader-placement="+mode)
		return err
	}
	leaveLeader := func() error {
		for {
			if err := errors.Join(t.switchOver(ctx), t.settle(ctx)); err != nil {
				return err
			}
			if leader, err := t.nodes.leader(ctx); err != nil || leader.zone.Host() != t.servers[0].Host {
				return err
			}
		}
	}
	for i, step := range []func() error{
		func() error { return set("off") },
		leaveLeader,
		func() error { return t.awaitPlacement(ctx, false) },
		func() error { return set("near-source") },
		func() error { return t.awaitPlacement(ctx, true) },
		leaveLeader,
		func() error { return t.awaitPlacement(ctx, true) },
	} {
		if err := step(); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return awaitReplica(ctx, t.servers[0])
}

// awaitPlacement waits until the leader is near the source or not, and `status` and `check` say so.
func (t *trio) awaitPlacement(ctx context.Context, near bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+wait.Limit())
	defer cancel()
	k := t.nodes[0]
	for k.zone.Host() != t.servers[0].Host {
		k = t.nodes.after(k)
	}
	role, placement := "voter", "(off|"+k.name+" would be a faster leader)"
	if near {
		role, placement = "leader", "near-source"
	}
	wanted := []*regexp.Regexp{
		regexp.MustCompile(k.name + ` +\S+ +` + role),
		regexp.MustCompile(k.name + `: [\d.]+ ms to the source`),
		regexp.MustCompile(`placement +` + placement),
	}
	return wait.Until(ctx, func() error {
		time.Sleep(time.Second) // each attempt starts processes
		status, err := k.run(ctx, "", "status")
		if err != nil {
			return err
		}
		for _, want := range wanted {
			if !want.MatchString(status) {
				return fmt.Errorf("the status lacks %q:\n%s", want, status)
			}
		}
		cmd := k.command(ctx, "check", "--all", "--goal=no-loss")
		check, err := child.Through(k.zone.Through(), cmd).CombinedOutput()
		warns := strings.Contains(string(check), "a second round trip")
		return wait.That(err == nil && warns != near, "check says (%v):\n%s", err, check)
	})
}
