package stream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/history"
)

func (s *state) applySettings(index uint64, c meta.Change, e effect) (effect, error) {
	if c.Number != 0 && c.Number == s.change {
		e.changed = s.settings.Revision // a repeated request: its first answer was lost
		return e, nil
	}
	now, err := s.settings.Apply(index, c)
	if err != nil {
		e.err = err
		return e, nil
	}
	if _, set := c.Values[history.Key]; set { // by a recovery from the archive
		if s.histories, err = history.Parse(now.Values[history.Key]); err != nil {
			return effect{}, err
		}
	}
	s.settings, s.change = now, c.Number
	e.changed = index
	return e, nil
}

// Settings returns the cluster's settings, as of the last entry that this node has applied.
func (s *Stream) Settings() meta.Settings {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.settings
}

// SettingsChanged returns a channel that is closed when the settings may have changed. Call it before Settings.
func (s *Stream) SettingsChanged() <-chan struct{} { return s.settingsChanged.Wait() }

// AwaitSettings waits until the settings have another revision than after, and returns them. The
// error is that of ctx, or ErrClosed.
func (s *Stream) AwaitSettings(ctx context.Context, after uint64) (meta.Settings, error) {
	for {
		changed := s.settingsChanged.Wait()
		s.mu.RLock()
		now, closed := s.state.settings, s.closed
		s.mu.RUnlock()
		switch {
		case now.Revision != after:
			return now, nil
		case closed:
			return now, ErrClosed
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return now, context.Cause(ctx)
		}
	}
}

// ChangeSettings changes the settings of a revision, all or none. The value null removes a setting.
// It works on any node, and returns when this node has applied the change. If the settings have
// another revision, nothing changes and the error is meta.ErrChanged. Values with fields that
// the cluster's format lacks are treated as meta.Fit and meta.CheckVariables say.
func (s *Stream) ChangeSettings(ctx context.Context, revision uint64, values map[string]json.RawMessage) error {
	// The leader refuses the change if it is for another revision.
	if before := s.Settings(); s.cfg.AmendSettings != nil && before.Revision == revision {
		values = s.cfg.AmendSettings(ctx, before, values)
	}
	values, err := s.fit(ctx, revision, values)
	if err != nil {
		return fmt.Errorf("change the settings of the cluster: %w", err)
	}
	var done made
	change := meta.Change{Revision: revision, Number: randomNumber(), Values: values}
	if err := s.cfg.Requests.Change(ctx, requestSettings, change, &done); err != nil {
		return fmt.Errorf("change the settings of the cluster: %w", err)
	}
	for have := revision; have < done.Index; {
		now, err := s.AwaitSettings(ctx, have)
		if err != nil {
			return fmt.Errorf("the settings of the cluster were changed, but this node does not have them yet: %w", err)
		}
		have = now.Revision
	}
	return nil
}

// storeFirstSettings stores Config.FirstSettings. Only the leader calls it.
func (s *Stream) storeFirstSettings(ctx context.Context) error {
	for len(s.cfg.FirstSettings) > 0 && s.node.Status().Format == formats.Newest {
		change := meta.Change{Revision: s.Settings().Revision, Number: randomNumber(), Values: s.cfg.FirstSettings}
		if _, err := s.command(ctx, kindSettings, change); !errors.Is(err, meta.ErrChanged) {
			return err
		}
	}
	return nil
}

// fit checks a change against the cluster's format. This node checks, because the leader may be
// older.
func (s *Stream) fit(
	ctx context.Context, revision uint64, values map[string]json.RawMessage,
) (map[string]json.RawMessage, error) {
	s.mu.RLock()
	node := s.node
	s.mu.RUnlock()
	if node == nil { // the stream has not started yet
		return nil, cluster.ErrNoLeader
	}
	check := func() (map[string]json.RawMessage, error) {
		if node.BelowFloor() {
			return nil, cluster.ErrBelowFloor
		}
		format := node.Status().Format
		if stored := s.Settings(); stored.Revision == revision { // the leader refuses any other revision
			if err := meta.CheckVariables(format, stored, values); err != nil {
				return nil, err
			}
		}
		return meta.Fit(ctx, format, values)
	}
	out, err := check()
	if err == nil {
		return out, nil
	}
	// This node may not have applied the end of the upgrade yet.
	if err := node.CatchUp(ctx); err != nil {
		return nil, err
	}
	return check()
}

// The requests that the leader's stream answers.
const (
	requestSettings = "settings" // meta.Change
	requestPurge    = "purge"    // purgeCommand
)

// made is the answer to them.
type made struct {
	Index uint64 `json:"index"` // index of the entry that made the change
}

// answerRequests begins to answer requests of other nodes. They may be repeated. A change of the
// settings has a number, and names a revision. A second purge changes nothing more. A history names
// the end of the previous one.
func (s *Stream) answerRequests() {
	meta.Handle(s.cfg.Requests, requestSettings, func(ctx context.Context, c meta.Change) (done made, err error) {
		done.Index, err = s.command(ctx, kindSettings, c)
		return done, err
	})
	meta.Handle(s.cfg.Requests, requestHistory, func(ctx context.Context, c linkCommand) (done made, err error) {
		done.Index, err = s.command(ctx, kindLink, c)
		return done, err
	})
	meta.Handle(s.cfg.Requests, requestPurge, func(ctx context.Context, c purgeCommand) (done made, err error) {
		done.Index, err = s.command(ctx, kindPurge, c)
		return done, err
	})
}
