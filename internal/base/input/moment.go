package input

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Moment is a time, or an age. The node subtracts an age from its own clock.
type Moment struct {
	At  time.Time // zero for an age
	Ago time.Duration
}

var (
	// binlogTimeRE matches the time in the header of an event, as mysqlbinlog prints it.
	binlogTimeRE = regexp.MustCompile(`^#?(\d\d)(\d\d)(\d\d) +(\d{1,2}:\d\d:\d\d)\s*(.*)$`)
	// zoneRE matches the name of a time zone or its offset, as a word in the output of date.
	zoneRE = regexp.MustCompile(`^(?:[A-Z]{3,5}|[+-]\d\d(?:\d\d)?)$`)
)

// ParseMoment parses the forms of Time, the times that mysqlbinlog and date print, @SECONDS, "now", and
// ages like 2h or "10 minutes ago". A time without an offset is UTC. local is the zone of this machine.
func ParseMoment(s string, local *time.Location) (Moment, error) {
	text := unquoteTime(s)
	age := text
	if strings.HasSuffix(strings.ToLower(text), " ago") {
		age = text[:len(text)-len(" ago")]
	}
	if ago, err := Duration(age); err == nil && ago >= 0 {
		return Moment{Ago: ago}, nil
	}
	if strings.EqualFold(text, "now") || strings.EqualFold(text, "now()") {
		return Moment{}, nil
	}
	if digits, ok := strings.CutPrefix(text, "@"); ok {
		if seconds, err := strconv.ParseUint(digits, 10, 32); err == nil {
			return Moment{At: time.Unix(int64(seconds), 0).UTC()}, nil
		}
	}
	if m := binlogTimeRE.FindStringSubmatch(text); m != nil {
		return binlogTime(m, local)
	}
	if wall, zone, ok := dateOutput(text); ok {
		return inZone(wall, zone, local)
	}
	if at, err := Time(text, time.UTC); err == nil && !at.IsZero() {
		return Moment{At: at}, nil
	}
	return Moment{}, fmt.Errorf("%.64q is neither a time like '2026-01-31 14:00:00' (UTC) or "+
		"'2026-01-31 14:00:00 +01:00', nor an age like 10m or 7d", s)
}

// unquoteTime removes the spaces around a time, and the quotes that it has in SQL.
func unquoteTime(s string) string {
	s = strings.TrimSpace(s)
	if n := len(s); n > 1 && s[0] == s[n-1] && (s[0] == '\'' || s[0] == '"') {
		return strings.TrimSpace(s[1 : n-1])
	}
	return s
}

// clockRE matches a time of day, with or without an offset.
var clockRE = regexp.MustCompile(`^\d{1,2}:\d\d(?::\d\d)?\s*(?i:Z|UTC|[+-]\d\d:?\d\d)?$`)

// dated gives a date to "today", to "yesterday", and to a time of day, which means its last occurrence before now.
func dated(s string, now time.Time) string {
	text, day := unquoteTime(s), func(ago int) string { return now.UTC().AddDate(0, 0, -ago).Format(time.DateOnly) }
	switch word, rest, _ := strings.Cut(text, " "); {
	case strings.EqualFold(word, "today"):
		return strings.TrimSpace(day(0) + " " + rest)
	case strings.EqualFold(word, "yesterday"):
		return strings.TrimSpace(day(1) + " " + rest)
	}
	for ago := -1; ago <= 2 && clockRE.MatchString(text); ago++ { // with an offset, it can be another day than in UTC
		if at, err := Time(day(ago)+" "+text, time.UTC); err == nil && !at.After(now) {
			return day(ago) + " " + text
		}
	}
	return text
}

// ParseSince is ParseMoment for the beginning of a range. It also accepts "today", "yesterday", and a time of day.
func ParseSince(s string, local *time.Location) (Moment, error) {
	return ParseMoment(dated(s, time.Now()), local)
}

// ParseUntil is ParseSince for the end of a range, which is not part of it. A date without a time includes that day,
// so it gives the beginning of the next one.
func ParseUntil(s string, local *time.Location) (Moment, error) {
	s = dated(s, time.Now())
	m, err := ParseMoment(s, local)
	const hour = 4
	if parts := timeParts(s); !m.At.IsZero() && parts != nil && parts[hour] == "" {
		m.At = m.At.AddDate(0, 0, 1)
	}
	return m, err
}

// binlogTime converts a match of binlogTimeRE. mysqlbinlog prints local times, and kingbus reads UTC.
// Where these differ, the text needs an offset.
func binlogTime(m []string, local *time.Location) (Moment, error) {
	wall := fmt.Sprintf("20%s-%s-%s %s", m[1], m[2], m[3], m[4])
	at, err := Time(wall+" "+m[5], time.UTC)
	if err != nil {
		return Moment{}, err
	}
	if here, _ := Time(wall, local); m[5] == "" && !here.Equal(at) { // the text is valid in each zone
		return Moment{}, fmt.Errorf("mysqlbinlog prints times in the zone of its machine: add the offset, like '%s %s'",
			m[0], here.Format("-07:00"))
	}
	return Moment{At: at}, nil
}

// dateOutput splits what date prints in English locales, or with -R, into the wall time and the zone.
func dateOutput(text string) (wall time.Time, zone string, ok bool) {
	var rest []string
	for i, word := range strings.Fields(strings.ReplaceAll(text, ",", "")) {
		if i > 2 && zone == "" && zoneRE.MatchString(word) {
			zone = word
		} else {
			rest = append(rest, word)
		}
	}
	for _, layout := range []string{
		time.ANSIC, "Mon Jan 2 03:04:05 PM 2006", "Mon 2 Jan 2006 15:04:05", "Mon 2 Jan 2006 03:04:05 PM",
		"Mon 2 Jan 15:04:05 2006",
	} {
		if wall, err := time.Parse(layout, strings.Join(rest, " ")); err == nil {
			return wall, zone, true
		}
	}
	return time.Time{}, "", false
}

// inZone returns the moment of a wall time in a zone. Names such as IST and CST mean several zones, so
// only those of this machine are understood.
func inZone(wall time.Time, zone string, local *time.Location) (Moment, error) {
	text := wall.Format(time.DateTime) + " " + zone
	if at, err := Time(text, time.UTC); err == nil {
		return Moment{At: at}, nil
	}
	at, err := time.ParseInLocation(time.DateTime+" MST", text, local)
	if err != nil || at.Location() != local {
		return Moment{}, fmt.Errorf(
			"%s is not the time zone of this machine: give the offset instead, like '%s +01:00'",
			zone,
			wall.Format(time.DateTime),
		)
	}
	return Moment{At: at}, nil
}
