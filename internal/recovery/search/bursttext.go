package search

import (
	"fmt"
	"time"
)

// Sentence is a text about a burst. It may suggest some flags, in whose place a web page shows a link.
type Sentence struct {
	Before, Flags, After string
	// Hint says what the flags do.
	Hint Hint
}

// Hint is another search that a sentence suggests.
type Hint int

// The kinds of hints.
const (
	NoHint         Hint = iota
	HintConnection      // for all transactions of the connection
	HintSpan            // the same, between the times of Burst.Span
	HintPause           // the same search with a longer pause
)

func (s Sentence) String() string { return s.Before + s.Flags + s.After }

// Span returns the range of a search for all transactions of the burst.
func (b *Burst) Span() (since, until string) {
	return timeText(b.First), timeText(b.Last.Add(time.Second))
}

// Heading describes the burst for people. It prints times in UTC, with a layout of package time.
func (b *Burst) Heading(layout string) (s Sentence) {
	first, last := b.First.UTC().Format(layout), b.Last.UTC().Format(layout)
	switch {
	case b.Unknown == UnknownConnection:
		s.Before = fmt.Sprintf("The binlog does not name the connections around %s, so it is unknown which "+
			"transactions belong together. MariaDB logs connections from 11.5 on.", b.Of)
	case b.Unknown == UnknownBusy:
		s.Before = fmt.Sprintf("Connection %d was busy all the time around %s. It may belong to a pool and serve "+
			"many people, so it is unknown which transactions belong together. If it ran one long job, select that "+
			"with ", b.Connection, b.Of)
		s.Flags = fmt.Sprintf("--connection %d, --since and --until", b.Connection)
		s.After, s.Hint = ".", HintConnection
	case b.Unknown != "":
		s.Before = fmt.Sprintf("It is unknown which transactions belong to %s.", b.Of)
	case b.Count == 1:
		s.Before = fmt.Sprintf("Connection %d committed %s at %s, and nothing else within %s.", b.Connection, b.Of,
			first, b.pause())
	default:
		s.Before = fmt.Sprintf("Connection %d committed %d transactions around %s, from %s to %s, without a pause "+
			"of more than %s.", b.Connection, b.Count, b.Of, first, last, b.pause())
	}
	return s
}

// Caveats returns what people must know before they undo the burst.
func (b *Burst) Caveats() (list []Sentence) {
	if b.More {
		list = append(list, Sentence{Before: "Some of the tables or rows are not counted."})
	}
	if b.Others > 0 {
		list = append(list, Sentence{
			Before: fmt.Sprintf("The connection has further transactions within %s, beyond a pause: %d. If they "+
				"belong to the mistake, ", windowPauses*b.pause(), b.Others),
			Flags: "raise --pause", Hint: HintPause,
			After: ". If the connection belongs to a pool, check that the rows above are the work of one person.",
		})
	}
	if b.Open {
		list = append(list, Sentence{Before: "The binlog ends or begins too near these transactions to show a " +
			"pause, so some may be missing. If they are new, search again."})
	}
	since, until := b.Span()
	span := fmt.Sprintf("--connection %d --since %s --until %s", b.Connection, since, until)
	switch {
	case b.Irreversible > 0 && b.Count == 1:
		list = append(list, Sentence{Before: "The binlog lacks the old rows of DDL, TRUNCATE and statement format. " +
			"For those, `kingbus undo` prints the way with a backup."})
	case b.Irreversible > 0:
		list = append(list, Sentence{
			Before: "They include DDL, TRUNCATE, statement format or a rollback, which an undo cannot reverse. To " +
				"choose among them, search with ",
			Flags: span, After: ".", Hint: HintSpan,
		})
	case b.Count > maxNames:
		list = append(list, Sentence{
			Before: "They are too many to name in a command. Undo them with `kingbus undo " + span + "`.",
		})
	}
	return list
}
