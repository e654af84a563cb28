package switchover

import (
	"context"
	"strings"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
)

// storedFormer describes a server that kingbus itself has left without a role: a replaced source, or a rewound
// server. kingbus rejoins no other server by itself. The record ends when the server has been a replica.
type storedFormer struct {
	// Had are the transactions that it shared with kingbus.
	Had gtid.Set `json:"had"`
	// File is the binlog file in which it crashed. Otherwise, Doubt is why clients may have got a confirmation for its
	// errant transactions.
	File  string `json:"file,omitempty"`
	Doubt string `json:"doubt,omitempty"`
	// Vanished means that no node has seen its process end, so its machine may have lost power.
	Vanished bool `json:"vanished,omitempty"`
	// Rewound means that a rewind has ended. The server then becomes a replica with any setting.
	Rewound bool `json:"rewound,omitempty"`
	// Left is why kingbus has left the server to an operator, when it had the transactions Errant. With Final, kingbus
	// does not try again.
	Left   string   `json:"left,omitempty"`
	Errant gtid.Set `json:"errant"`
	Final  bool     `json:"final,omitempty"`
}

// noteFormer records in a switch how its old source has ended. The nodes forget that with the next link.
func (r *Runner) noteFormer(sw *Switch) {
	now := r.cfg.Stream.Status() // first, so that the file is not from after the crash
	if now.Node.Format < formats.Rewind || sw.Promoted || r.cfg.Facts == nil {
		return
	}
	sw.former = &storedFormer{Doubt: "a switchover has replaced it, and not a crash"}
	if sw.Failover {
		g, _ := r.store.Now().Source.Guarantee(r.sourceUUID())
		facts := r.cfg.Facts()
		sw.former.Doubt, sw.former.Vanished = doubtOf(facts, g.Lapsed), facts.Ending == verdict.EndUnknown
	}
	if sw.former.Doubt == "" {
		sw.former.File = now.SourceEnd.File
	}
}

// doubtOf returns why a lost source may have confirmed commits that kingbus lacks, or "".
func doubtOf(f verdict.Facts, lapsed bool) string {
	switch g := f.Guarantee; {
	case f.Ending != verdict.EndCrash:
		return "no node has seen it crash"
	case f.Unwatched:
		return "no node has watched it while kingbus was stopped"
	case f.Emergency:
		return "it has confirmed commits in an emergency"
	case g == nil:
		return "kingbus has not seen whether its commits waited for semi-sync"
	case len(g.Risks) > 0:
		return clip("its semi-sync was not strict: " + strings.Join(g.Risks, "; "))
	case lapsed || !g.SemiSync || len(g.Bypasses) > 0:
		return "it could confirm commits without kingbus, and kingbus had not caught up since"
	}
	return ""
}

// putFormer adds the record of the old source to the change that stores a step.
func (s *Switch) putFormer(now *Roster, values Change) {
	f, noted := now.Former(s.From)
	switch key := formerPrefix + s.From; {
	case s.Step == StepFence && s.former != nil:
		values[key] = meta.Encode(s.former)
	case noted && s.Step == StepDone && s.Error != "":
		f.Had, _ = gtid.ParseAnySet(s.Executed) // catchUp has checked it
		values[key] = meta.Encode(f)
	case noted && s.Ended():
		values[key] = nil
	}
	if _, noted := now.Former(s.To); noted && s.Step == StepDone {
		values[formerPrefix+s.To] = nil
	}
}

// lapsed returns storedGuarantee.Lapsed for what the link shows now. A promoted server is strict from its first
// commit, but the first source may have a backlog.
func (m *Monitor) lapsed(uuid string, live *verdict.Guarantee) bool {
	now := m.manager.Now()
	old, known := now.Source.Guarantee(uuid)
	lapsed := len(live.Bypasses) > 0 || known && (old.Lapsed || len(old.Bypasses) > 0)
	if !known {
		sw := now.Last()
		source, _ := m.manager.source()
		lapsed = lapsed || sw == nil || sw.Promoted || !sw.SemiSync || sw.To != source.Name
	}
	return lapsed && m.cfg.Stream.Status().Node.Format >= formats.Rewind
}

// settleLapses runs on the leader. It ends a lapse when semi-sync is strict, and kingbus has caught up.
func (m *Monitor) settleLapses(ctx context.Context) {
	for wait := m.every; notify.Pause(ctx, notify.Next(wait)); {
		source, _ := m.manager.source()
		before := m.manager.Now()
		g, known := before.Source.Guarantee(source.UUID)
		if !known || !g.Lapsed || len(g.Bypasses) > 0 || m.cfg.Host.Link().Since.IsZero() {
			wait = m.every
			continue
		}
		err := m.caughtUp(ctx, source)
		if err == nil {
			g.Lapsed = false
			unchanged := func(now *Roster) bool { return now.Revision == before.Revision }
			err = m.manager.PutIf(ctx, guaranteeKey, meta.Encode(g), unchanged)
		}
		if err != nil {
			m.cfg.Log.Debug("cannot compare the binlog with the source", "server", source.Name, "error", err)
			wait = min(2*wait+time.Second, witnessRetry)
		}
	}
}
