// Package webhook sends events and lasting conditions to a webhook, and calls an outside monitor while all is well.
//
// There is no queue. A setting of the cluster records what the receiver has accepted, and the leader sends the
// difference to the present. So a new leader continues, and a message can arrive twice. A node without a leader
// cannot change settings, so it records its own message in a file.
//
// Messages are built from codes and names, because the texts of events and findings can quote servers. No other
// part of a node waits for this package.
package webhook

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/lookup"
	"kingbus/internal/base/notify"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/notifying"
)

const (
	lookEvery = 5 * time.Second
	beatEvery = time.Minute
	// maxRetryDelay limits the delay after a failed request, which doubles from lookEvery.
	maxRetryDelay = 2 * time.Minute
	// skipShown is the least time for which a skipped item causes notify_fails. It is long enough to send that finding.
	skipShown = 15 * time.Minute
)

// Config has what a Notifier needs.
type Config struct {
	// Address returns the present address for one of config.URLKeys, which may be zero.
	Address func(key string) (config.Secret, error)
	View    func() View
	// Corrupt reports whether this node's log has corrupt entries. It is much cheaper than View.
	Corrupt  func() bool
	Settings meta.Keeper
	Reports  *meta.Reports
	// Marker is the path of a file that exists while the receiver thinks that this node has no leader.
	Marker string
	Log    *slog.Logger
	Dial   lookup.DialFunc // nil: the network
}

// Notifier sends the notifications of one node. Test and Findings may be called concurrently with Run.
type Notifier struct {
	cfg     Config
	reports meta.Section[*report]
	own     atomic.Pointer[report]
	// accepts means that the webhook has accepted a message or a test since the last skipped item.
	accepts atomic.Bool

	// Run owns the rest.
	hook, beat target
	tracker    tracker
	restart    restart
	since      time.Time       // when the webhook was turned on
	stored     json.RawMessage // the setting, as it was last seen
	told       *record         // ahead of stored until that is written; nil before the first leader with a webhook
	alone      bool            // see Config.Marker
	withheld   string          // the code that stops the heartbeat
}

// record is what the receiver has accepted from leaders.
type record struct {
	Next uint64      `json:"next"` // the number of the first event that is not sent
	Open []condition `json:"open,omitempty"`
}

// target is the state of one address.
type target struct {
	key             string
	address         config.Secret
	invalid, failed error
	due             time.Time
	delay           time.Duration
	// limit is how many items a message may have after a refusal, or 0.
	limit int
	// skipped is why the last item was given up, at the time skippedAt.
	skipped   error
	skippedAt time.Time
}

// New returns a Notifier, and begins the exchange of its reports.
func New(cfg Config) *Notifier {
	_, err := os.Stat(cfg.Marker)
	n := &Notifier{
		cfg: cfg, reports: meta.NewSection[*report](cfg.Reports, "notify"), since: time.Now(), alone: err == nil,
		hook: target{key: config.NotifyURL}, beat: target{key: config.HeartbeatURL},
		tracker: tracker{marks: map[subject]*mark{}},
	}
	n.reports.Report(n.own.Load)
	return n
}

// Run sends until ctx ends.
func (n *Notifier) Run(ctx context.Context) error {
	for alive := true; alive; alive = notify.Pause(ctx, notify.Next(lookEvery)) {
		n.look(ctx)
	}
	return nil
}

func (n *Notifier) look(ctx context.Context) {
	for _, t := range []*target{&n.hook, &n.beat} {
		address, err := n.cfg.Address(t.key)
		if address != t.address {
			*t = target{key: t.key, address: address}
		}
		t.invalid = err
	}
	if !n.hook.isSet() {
		n.since = time.Now()
		if !n.beat.isSet() {
			n.publishLog()
			return
		}
	}
	stored := n.cfg.Settings.Settings().Values[formats.NotifiedKey] // first, so that it is not ahead of the events
	v := n.cfg.View()
	n.load(stored, v)
	present := v.conditions()
	n.publish(v.Node, present)
	defer n.publish(v.Node, present) // again, with the results of the requests
	told := slices.Clone(cmp.Or(n.told, &record{}).Open)
	if n.alone {
		told = append(told, v.ofNode(noLeader))
	}
	open := n.tracker.look(time.Now(), slices.DeleteFunc(slices.Concat(present, n.reported()), v.expects), told, v)
	n.restart.look(v)
	if !n.hook.address.IsZero() {
		if time.Since(n.hook.skippedAt) >= skipShown && (n.accepts.Load() || !v.Leads) {
			n.hook.skipped = nil
		}
		if !v.restarts() { // the events of these two minutes are sent afterwards
			n.send(ctx, v, told, open)
		}
		n.store(ctx, v)
	}
	if !n.beat.address.IsZero() {
		n.heartbeat(ctx, v, open)
	}
}

// load adopts what another leader has stored. The first leader begins a record, without the events of the past.
func (n *Notifier) load(value json.RawMessage, v View) {
	if !bytes.Equal(value, n.stored) {
		n.stored, n.told = value, nil
		if json.Unmarshal(value, &n.told) != nil {
			n.told = nil
		}
	}
	if v.Leads && (n.told == nil || n.told.Next > v.nextEvent()) { // a recovered cluster numbers its events from 0
		n.told = &record{}
		for _, e := range v.Events {
			if e.Time.Before(n.since) {
				n.told.Next = e.Number + 1
			}
		}
	}
}

// send sends one message, if there is news. A node that does not lead speaks only of its own lack of a leader.
func (n *Notifier) send(ctx context.Context, v View, told, open []condition) {
	isOwn := func(c condition) bool { return c.Code == noLeader }
	var events []Item
	var numbers []uint64
	if v.Leads {
		events, numbers = eventsFrom(n.told.Next, n.restart.without(v))
		ageGaps(n.told.Open, open)
	} else {
		others := func(c condition) bool { return !isOwn(c) }
		told, open = slices.DeleteFunc(told, others), slices.DeleteFunc(slices.Clone(open), others)
	}
	omitted, limit, next := max(0, len(events)-maxItems), cmp.Or(n.hook.limit, 2*maxItems), v.nextEvent()
	if events = events[omitted:]; len(events) > limit {
		events, next = events[:limit], numbers[omitted+limit]
	}
	items, after := changes(time.Now(), told, open, min(maxItems, limit-len(events)))
	if items = append(events, items...); len(items) == 0 {
		n.hook.rest()
		n.hook.limit = 0
		return
	}
	if !n.deliver(ctx, newMessage(v, items, omitted)) {
		return
	}
	alone := slices.ContainsFunc(after, isOwn)
	if alone { // an error matters only after a restart
		_ = os.WriteFile(n.cfg.Marker, nil, 0o600)
	} else if n.alone {
		_ = os.Remove(n.cfg.Marker)
	}
	n.alone = alone
	if v.Leads {
		n.told = &record{next, slices.DeleteFunc(after, isOwn)}
	}
}

// deliver sends a message, and reports whether its items are done with. If the receiver refuses the contents, the
// next look sends half as many items. A single refused item is skipped, because it would block all later ones.
func (n *Notifier) deliver(ctx context.Context, m Message) bool {
	t := &n.hook
	if n.try(ctx, t, meta.Encode(m)) {
		n.accepts.Store(true)
		return true
	}
	if !errors.Is(t.failed, errRefused) {
		return false
	}
	t.limit, t.due, t.delay = len(m.Items)/2, time.Time{}, 0
	if t.limit > 0 {
		return false
	}
	n.cfg.Log.Warn("notification skipped", "code", m.Items[0].Code, "error", t.failed)
	t.skipped, t.skippedAt = fmt.Errorf("%w, so %s was skipped", t.failed, m.Items[0].Code), time.Now()
	n.accepts.Store(false)
	return true
}

// store writes the record, unless another leader has. It waits for the end of a switch, because a change of the
// settings can make a step decide again.
func (n *Notifier) store(ctx context.Context, v View) {
	value := meta.Encode(n.told)
	if n.told == nil || v.Leaderless || v.SwitchStep != "" || bytes.Equal(value, n.stored) {
		return
	}
	ctx, cancel := context.WithTimeout(meta.Automatic(ctx), lookEvery)
	defer cancel()
	err := meta.Decide(ctx, n.cfg.Settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if !bytes.Equal(now.Values[formats.NotifiedKey], n.stored) {
			return nil, nil
		}
		return map[string]json.RawMessage{formats.NotifiedKey: value}, nil
	})
	if err != nil { // the next look tries again
		n.cfg.Log.Debug("cannot store what was notified", "error", err)
	}
}

// heartbeat calls the monitor if this node leads, applications can write, and no outage lasts.
func (n *Notifier) heartbeat(ctx context.Context, v View, open []condition) {
	fault := ""
	if v.Leads {
		fault = v.outage(open)
	}
	if fault != "" && fault != n.withheld {
		n.cfg.Log.Warn("heartbeat withheld", "code", fault, "next_step", "run `kingbus check`")
	}
	n.withheld = fault
	if !v.Leads || fault != "" || v.Summary.Writes.Code != verdict.WritesFree {
		n.beat.failed = nil
	} else if n.try(ctx, &n.beat, nil) {
		n.beat.due = time.Now().Add(beatEvery - lookEvery/2)
	}
}

// try sends a request if it is due, and reports whether the receiver has accepted it.
func (n *Notifier) try(ctx context.Context, t *target, body []byte) bool {
	if time.Now().Before(t.due) {
		return false
	}
	err := n.request(ctx, t.address, body)
	if err == nil {
		t.rest()
		return true
	}
	if t.failed == nil && ctx.Err() == nil {
		n.cfg.Log.Warn("cannot notify; retrying", "setting", t.key, "error", err)
	}
	t.failed, t.delay = err, min(max(2*t.delay, lookEvery), maxRetryDelay)
	t.due = time.Now().Add(t.delay)
	return false
}

func (t *target) rest()       { t.failed, t.due, t.delay = nil, time.Time{}, 0 }
func (t *target) isSet() bool { return !t.address.IsZero() || t.invalid != nil }

// Set changes the addresses of the cluster. It returns the keys of those for which this node keeps another address.
func (n *Notifier) Set(ctx context.Context, c notifying.Change) (own []string, _ error) {
	err := meta.Decide(ctx, n.cfg.Settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		return c.Apply(now), nil
	})
	if err != nil {
		return nil, err
	}
	for key, given := range map[string]*string{config.NotifyURL: c.Webhook, config.HeartbeatURL: c.Heartbeat} {
		shared, _ := notifying.Address(n.cfg.Settings.Settings(), key) // after an error, it is zero
		if used, err := n.cfg.Address(key); given != nil && (err != nil || used.Reveal() != shared.Reveal()) {
			own = append(own, key)
		}
	}
	slices.Sort(own)
	return own, nil
}

// Test sends one request to each address, and returns the keys of the settings whose receivers have accepted it.
func (n *Notifier) Test(ctx context.Context) (accepted []string, err error) {
	test := newMessage(n.cfg.View(), []Item{{Kind: event, Level: info, Code: "test", Time: time.Now()}}, 0)
	bodies := map[string][]byte{config.NotifyURL: meta.Encode(test)}
	errs := make([]error, len(config.URLKeys()))
	var requests sync.WaitGroup
	for i, key := range config.URLKeys() {
		address, err := n.cfg.Address(key)
		if address.IsZero() {
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", key, err)
			}
			continue
		}
		accepted = append(accepted, key)
		requests.Go(func() {
			if err := n.request(ctx, address, bodies[key]); err != nil {
				errs[i] = fmt.Errorf("%s: %w", key, err)
			} else if key == config.NotifyURL {
				n.accepts.Store(true)
			}
		})
	}
	requests.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if len(accepted) == 0 {
		return nil, errors.New("this node has neither notify-url nor heartbeat-url: run `kingbus notify set`, " +
			"as docs/monitoring.md#notifications describes")
	}
	return accepted, nil
}
