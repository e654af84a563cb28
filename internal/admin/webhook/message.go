package webhook

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"kingbus/internal/health/severity"
	"kingbus/internal/raftlog/journal"
)

// Message is the body of a request. docs/monitoring.md#notifications describes it, and testdata has an example.
type Message struct {
	Version int    `json:"version"`
	Text    string `json:"text"`
	// Parse asks Slack not to turn host names into links.
	Parse   string `json:"parse"`
	Cluster uint64 `json:"cluster,string"`
	Node    string `json:"node"`
	Source  string `json:"source,omitempty"`
	Items   []Item `json:"items"`
	// Omitted counts the older events that did not fit.
	Omitted int `json:"omitted,omitempty"`
}

// Item is an event, or the beginning or the end of a condition.
type Item struct {
	Kind  string   `json:"kind"`
	Level string   `json:"level"`
	Code  string   `json:"code"`
	Names []string `json:"names,omitempty"`
	// Variables are those that differ at a server.
	Variables []string  `json:"variables,omitempty"`
	Time      time.Time `json:"time"`
}

// The kinds and the levels of an Item.
const (
	event, began, ended     = "event", "began", "ended"
	info, warning, critical = severity.Info, severity.Warning, severity.Critical
)

// rank orders the levels.
func rank(level string) int { return slices.Index([]string{info, warning, critical}, level) }

// maxItems limits the events of a message, and also its conditions.
const maxItems = 20

// eventsFrom returns the items for the important events from a number on, and the number of each.
func eventsFrom(next uint64, v View) (items []Item, numbers []uint64) {
	declined := false
	for _, e := range v.Events {
		about, send := severity.OfEvent(string(e.Kind))
		folded := e.Count > 0 // the journal has seen it flap
		switch e.Kind {
		case journal.FailoverDeclined:
			send, declined = !folded, !folded
		case journal.SourceBack:
			send, declined = declined, false
		case journal.FailoverDone, journal.SwitchoverDone:
		default:
			send = send && !folded
		}
		if !send || e.Number < next {
			continue
		}
		item := Item{Kind: event, Level: about.Level, Code: string(e.Kind), Names: v.namesIn(e.Event), Time: e.Time}
		items, numbers = append(items, item), append(numbers, e.Number)
	}
	return items, numbers
}

// namesIn returns the managed servers of an event. Nothing else of its texts leaves the node.
func (v View) namesIn(e journal.Event) (names []string) {
	servers := e.Servers
	if len(servers) == 0 { // before data format 10, only the sentence has them, so this rule must not change
		for word := range strings.FieldsSeq(e.What) {
			servers = append(servers, strings.TrimRight(word, ",;"))
		}
	}
	for _, server := range servers {
		if name := v.Names[server]; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// variablesOf returns the names of the variables that a condition is about. Their values may be secret.
func (v View) variablesOf(item Item) (names []string) {
	for _, f := range v.Facts.Findings {
		if item.Kind == began && f.ID == item.Code && f.Variable != "" && slices.Contains(item.Names, f.Server) {
			names = append(names, f.Variable)
		}
	}
	return names
}

// newMessage returns the message with some items.
func newMessage(v View, items []Item, omitted int) Message {
	m := Message{Version: 1, Parse: "none", Cluster: v.ID, Node: v.Node, Omitted: omitted}
	m.Text = "kingbus node " + quote(v.Node)
	if m.Source = v.sourceName(); m.Source != "" {
		m.Text += ", present source " + quote(m.Source)
	}
	for _, item := range items {
		item.Variables = v.variablesOf(item)
		item.Time = item.Time.UTC().Truncate(time.Second)
		m.Items, m.Text = append(m.Items, item), m.Text+"\n"+item.line()
	}
	if omitted > 0 {
		m.Text += fmt.Sprintf("\nOlder events left out: %d", omitted)
	}
	m.Text += "\nDetails: `kingbus status`, `kingbus check`, `kingbus events`"
	return m
}

func (i Item) line() string {
	label, meaning := i.Level, severity.Of(i.Code).Text
	if about, is := severity.OfEvent(i.Code); is && i.Kind == event {
		meaning = about.Text
	} else if i.Kind == ended {
		label, meaning = ended, "no longer reported: "+meaning
	}
	line := i.Time.Format(time.DateTime) + " UTC " + strings.ToUpper(label) + " " + quote(i.Code)
	for _, name := range slices.Concat(i.Names, i.Variables) {
		line += " " + quote(name)
	}
	return line + ": " + meaning
}

// markup matches all that could end a code span, or make a mention or a link in it. Slack and Mattermost have no
// escape in common, so quote replaces it.
var markup = regexp.MustCompile(`[^\pL\pN._:\[\]-]`)

// quote returns a name as a code span.
func quote(name string) string { return fmt.Sprintf("`%.80s`", markup.ReplaceAllString(name, "?")) }
