package source

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
)

const (
	// lookTimeout limits one look at the source, without the login.
	lookTimeout = 5 * time.Second
	// lookPause is the minimum time between two looks because of new binlog files.
	lookPause = time.Second
	// lookSlowly is the longest delay after failures. It is long because a source logs each refused
	// login.
	lookSlowly = 10 * time.Second
	// blindAfter is the number of consecutive failures after which a warning is logged.
	blindAfter = 3
)

// asker asks the source while its binlog is received, over one lasting connection: see the
// package comment.
type asker struct {
	*session
	was     *facts       // what the source reported when the link began
	client  *wire.Client // nil if not connected
	last    time.Time    // when the last look began
	relogin bool         // log in again before the next look
	reset   resetWatch
	filter  instance.LastFilter
}

// run looks at the source at once, at the interval Config.Refresh, and when a new binlog file has
// begun. Then it also logs in again, because the source's address may belong to another server now. run
// returns why the link must end, or nil when ctx has ended.
func (a *asker) run(ctx context.Context) error {
	defer a.disconnect()
	defer a.p.saw(nil)
	failures, next := 0, a.cfg.After(0)
	for {
		questions := a.p.questions
		if a.client == nil {
			questions = nil
		}
		select {
		case <-ctx.Done():
			return nil
		case reason := <-a.renewal.requests:
			a.renewal.reason, a.renewal.client, a.client = reason, a.client, nil
			return a.renewal.await(ctx, a.cfg)
		case answer := <-questions:
			a.answer(ctx, answer)
			continue
		case <-a.fileBegun: // MySQL begins a new file right after a change of gtid_mode
			a.relogin = true
			if failures == 0 { // otherwise, the next login must wait
				next = a.cfg.After(max(0, lookPause-a.cfg.Now().Sub(a.last)))
			}
			continue
		case <-next:
		}
		changed, err := a.look(ctx)
		if changed != nil {
			return changed
		}
		if err == nil {
			failures, next = 0, a.cfg.After(a.cfg.Refresh)
			continue
		}
		a.disconnect()
		failures++
		if failures == blindAfter && ctx.Err() == nil {
			a.p.here().Warn("cannot query the settings of the source, so changes are not noticed",
				"error", err, "next_step", "allow the account a second connection to the source")
		}
		next = a.cfg.After(min(a.cfg.Refresh<<min(failures, 8), lookSlowly))
	}
}

func (a *asker) disconnect() {
	if a.client != nil {
		_ = a.client.Quit()
		a.client = nil
	}
}

// look asks the source for its variables, and lets the hooks ask more. changed is why the link must
// end. After any other error, the connection cannot be used any more.
func (a *asker) look(ctx context.Context) (changed, err error) {
	a.last = a.cfg.Now()
	before := a.client
	if a.client == nil || a.relogin {
		a.relogin = false
		c, err := dial(ctx, a.cfg)
		if err != nil && a.client == nil {
			a.p.saw(nil)
			return nil, err
		}
		if err == nil { // otherwise, the old connection is still good
			a.disconnect()
			a.client = c
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	rows, err := globalVariables(ctx, a.client)
	if err != nil {
		a.p.saw(nil)
		return nil, err
	}
	variables := instance.ByName(rows)
	a.p.saw(variables)
	if changed = a.was.changed(variables); changed != nil {
		return changed, nil
	}
	if a.was.recalled && a.client != before {
		if err := a.completeTakeover(ctx); err != nil {
			return nil, err
		}
	}
	if _, kingbus := variables[kingbusVariable]; a.was.maria && !kingbus {
		if err := a.read(ctx); err != nil {
			return nil, err
		}
	}
	a.cfg.Stream.RefreshVariables(a.link.Epoch, servableOf(rows))
	l := hook.Look{
		Variables: variables,
		Query:     func(sql string) ([][][]byte, error) { return query(ctx, a.client, sql) },
		Mark:      func() (func() bool, error) { return a.mark(ctx) },
		MariaDB:   a.was.maria,
		AddFilter: func(s *instance.State) error { return a.addFilter(ctx, s) },
	}
	for _, h := range a.cfg.Hooks.RelayIO {
		if err := h.AfterLook(&a.link, &l); err != nil {
			return nil, err
		}
	}
	if changed, err = a.noticeReset(ctx); changed != nil || err != nil {
		return changed, err
	}
	return nil, a.noticeImport(ctx)
}

// completeTakeover does what a link over the standby session has left out. SHOW REPLICAS lists kingbus as long
// as the connection that has registered it exists.
func (a *asker) completeTakeover(ctx context.Context) error {
	a.cfg.Standby.Wake()
	err := (&talk{ctx: ctx, c: a.client, cfg: a.cfg}).register(a.cfg.Stream.Status().Identity)
	if wire.Alive(err) { // the link works without it
		return nil
	}
	return err
}

// changed returns an error if the source's gtid_mode or identity is no longer what it was when the
// link began. kingbus has told its replicas the old values, and a wrong value can stop a replica for
// good.
func (f *facts) changed(now map[string]string) error {
	mode, hasMode := now["gtid_mode"]
	id, hasID := now["server_id"]
	switch was := fmt.Sprint(f.serverID); {
	case f.uuid != "" && hasMode && strings.ToUpper(mode) != f.gtidMode:
		return fmt.Errorf("the source's gtid_mode has changed from %s to %s", printable(f.gtidMode), printable(mode))
	case hasID && id != was:
		return fmt.Errorf("the source's server_id has changed from %s to %s", was, printable(id))
	case f.recalled && now["server_uuid"] != "" && !strings.EqualFold(now["server_uuid"], f.uuid):
		return fmt.Errorf("the source's server_uuid has changed from %s to %s", f.uuid, printable(now["server_uuid"]))
	}
	return nil
}

// answer answers a question of Puller.Look. The answer is nil after an error.
func (a *asker) answer(ctx context.Context, to chan<- *stream.SourceNow) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	now, err := lookOver(ctx, a.client, a.cfg)
	if err != nil {
		a.disconnect()
		to <- nil
		return
	}
	to <- &now
}

// query runs a statement, and returns its rows.
func query(ctx context.Context, c *wire.Client, sql string) ([][][]byte, error) {
	res, err := c.Query(ctx, sql)
	if err != nil {
		return nil, err
	}
	return res.Rows, nil
}
