package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/settings/config"
)

// overview is what the first page of the console shows.
type overview struct {
	Banner                             banner
	Problems                           []cause
	Figures                            []figure
	SourceBox                          box
	NodeBoxes, ReplicaBoxes, SlotBoxes []box
	// Replicas counts the managed servers apart from the source, and the other clients.
	Replicas int
	Events   []event // the newest first
}

func newOverview(of api.Topology, events []journal.Event) overview {
	t := topology(of)
	o := overview{
		Banner: t.banner(), Problems: t.causes(), Figures: t.figures(), SourceBox: t.sourceBox(),
		NodeBoxes: t.nodeBoxes(), SlotBoxes: t.slotBoxes(),
		Events: eventsOf(journal.Filter{Limit: overviewEvents}.Apply(events)),
	}
	o.ReplicaBoxes, o.Replicas = t.replicaBoxes(o.NodeBoxes)
	return o
}

// banner is the verdict. Package verdict has its sentences.
type banner struct {
	Level              level
	Headline, Since    string
	Why, Next, Command string
	Answers            []answer
	Consequences       []api.Problem
}

// answer is a further line of the verdict.
type answer struct {
	Question, Text, Note string
	Level                level
}

// recent is how long a failover is marked.
const recent = time.Hour

func (t topology) banner() banner {
	v, w := t.Verdict, t.Verdict.Writes
	b := banner{
		Headline: sentence(v.Headline), Why: sentence(w.Text), Next: w.Next, Command: w.Command,
		Answers: t.answers(), Consequences: t.consequences(api.CauseVerdict),
	}
	if !w.Since.IsZero() {
		b.Since = fmt.Sprintf("since %s UTC, for %s", w.Since.UTC().Format(time.DateTime),
			span(t.Now.Sub(w.Since).Seconds()))
	}
	if words, ours := strings.CutPrefix(w.Command, "kingbus "); ours {
		var each []any
		for word := range strings.FieldsSeq(words) {
			each = append(each, word)
		}
		b.Command = t.action("", each...).Command
	}
	switch {
	case w.Code == verdict.WritesFree:
		b.Level, b.Consequences = good, nil // the answers have them
	case t.Source.Address == "":
	case w.Code == verdict.WritesUnknown && (t.Source.Alive || t.Source.State == api.SourceStopped):
		b.Level = warn
	default: // at least the replication is out
		b.Level = bad
	}
	return b
}

func (t topology) answers() []answer {
	v := t.Verdict
	loss := answer{Question: "If the source fails now", Text: v.Loss.Text, Note: v.Loss.ShortExcept()}
	switch v.Loss.Code {
	case verdict.LossNothing:
		loss.Level = good
	case verdict.LossPossible:
		loss.Level = warn
	}
	if !t.Source.Alive {
		loss.Question = "If the source is lost"
	}
	failover := answer{Question: "Failover", Text: v.Failover.Text}
	if v.Failover.Obstacle != "" {
		failover.Level = warn
	} else if v.Failover.Code == verdict.FailoverReady {
		failover.Level = good
	}
	if v.Writes.Code == verdict.WritesFree && v.Failover.Next != "" {
		failover.Note = "What to do: " + v.Failover.Next
	}
	last := answer{Question: "Last failover", Text: v.LastFailover.Text}
	if at := v.LastFailover.At; !at.IsZero() {
		last.Text += " (" + span(t.Now.Sub(at).Seconds()) + " ago)"
		if t.Now.Sub(at) < recent {
			last.Level = warn
		}
	}
	restorable := answer{Question: "Restorable", Text: v.Restorable.Text}
	if code := v.Restorable.Code; code == verdict.RestorableGaps || code == verdict.RestorableBadBackups ||
		t.hasLeader() && t.Archive != nil && t.Archive.Error != "" {
		restorable.Level = warn
	} else if code == verdict.RestorableBackups {
		restorable.Level = good
	}
	all := []answer{loss, failover, last, restorable}
	if source := join(t.Source.Name, t.Source.Address); source != "" {
		all = slices.Insert(all, 0, answer{Question: "Source", Text: source})
	}
	return all
}

// cause is a problem that nothing else explains.
type cause struct {
	api.Problem
	Consequences []api.Problem
}

func (t topology) causes() (out []cause) {
	for _, p := range t.Problems {
		if p.Cause == "" {
			out = append(out, cause{p, t.consequences(p.Key())})
		}
	}
	return out
}

// consequences returns the problems with a cause. It leaves out the one that repeats the banner.
func (t topology) consequences(of string) []api.Problem {
	return slices.DeleteFunc(slices.Clone(t.Problems), func(p api.Problem) bool {
		return p.Cause != of || p.Code == "writes_blocked"
	})
}

// figure is a number that a DBA looks for, with a line below it.
type figure struct{ Name, Value, Note string }

func (t topology) figures() []figure {
	rate := figure{"Transactions per second", "…", "no transaction yet"}
	if n := t.Source.Transactions; n != nil {
		rate.Value = fmt.Sprint(*n)
	}
	if last := t.Stream.LastEvent; !last.IsZero() {
		rate.Note = "newest event " + span(t.Now.Sub(last).Seconds()) + " ago"
	}
	position := figure{"Position and GTID set", "none yet", cmp.Or(short(400, t.Executed.Line()), "no GTIDs")}
	if t.End.File != "" {
		position.Value = t.End.String()
	}
	if !t.Stream.GTIDPosition.IsEmpty() {
		position.Note = short(400, t.Stream.GTIDPosition.String())
	}
	return []figure{rate, position, t.stored(), t.disk()}
}

// stored returns how much binlog the node has, and how much it keeps.
func (t topology) stored() figure {
	s := t.Stream
	f := figure{"Binlog on the nodes", config.FormatSize(s.Bytes), "no retention: it grows until the disk is full"}
	if len(s.Files) > 0 && s.Files[0].Created != 0 {
		f.Value += " of the last " + span(t.Now.Sub(time.Unix(int64(s.Files[0].Created), 0)).Seconds())
	}
	var limits []string
	if s.RetainSeconds > 0 {
		limits = append(limits, span(float64(s.RetainSeconds)))
	}
	if s.RetainBytes > 0 {
		limits = append(limits, config.FormatSize(s.RetainBytes))
	}
	if len(limits) > 0 {
		f.Note = "retention: " + strings.Join(limits, " or ")
	}
	return f
}

// disk returns the disk with the least free space.
func (t topology) disk() figure {
	f := figure{Name: "Fullest disk", Value: "not known"}
	var least api.Process
	for _, m := range t.Nodes {
		p := t.Processes[m.Name]
		// Nodes on one disk must not take turns.
		if p.Total > 0 && (least.Total == 0 || p.Free < least.Free-least.Free/100) {
			least, f.Value = p, free(p)
			f.Note = fmt.Sprintf("of %s on %s, %d%% used", config.FormatSize(p.Total), m.Name,
				100-min(p.Free, p.Total)*100/p.Total)
		}
	}
	return f
}
