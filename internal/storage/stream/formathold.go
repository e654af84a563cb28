package stream

import (
	"context"
	"encoding/json"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/raftlog/meta"
)

// heldFormat returns the value of formats.HoldKey, or 0.
func heldFormat(now meta.Settings) (format uint16) {
	_ = json.Unmarshal(now.Values[formats.HoldKey], &format) // most clusters have none
	return format
}

// storeHold copies this node's hold into the settings, so that it outlasts the node and its environment. An older
// leader stores the unknown key, too.
func (s *Stream) storeHold(ctx context.Context) {
	for own := s.cfg.Cluster.HoldFormat; own > 0; {
		now, format := s.Settings(), s.node.Format()
		switch {
		case format == 0 || s.node.BelowFloor(): // this node is no member yet, or writes nothing
		case format > own:
			s.log.Warn("the hold has no effect, because the cluster has a newer data format", "hold", own,
				"format", format, "next_step", "remove "+formats.HoldEnv+" from the environment")
			return
		case !s.node.Held() || heldFormat(now) >= format:
			return
		default:
			some, cancel := context.WithTimeout(ctx, 10*time.Second)
			change := map[string]json.RawMessage{formats.HoldKey: meta.Encode(format)}
			if err := s.ChangeSettings(some, now.Revision, change); err != nil {
				s.log.Debug("cannot store the hold yet", "error", err)
			}
			cancel()
		}
		if !notify.Pause(ctx, time.Second/4) {
			return
		}
	}
}
