package input

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The forms of a date and time: with delimiters, where MySQL accepts any sign and numbers with one
// digit; or as one number, like 20260131140000.
var (
	timeRE = regexp.MustCompile(`^(\d{4})[-/.:@^](\d{1,2})[-/.:@^](\d{1,2})` +
		`(?:(?:[Tt]|\s+)(\d{1,2})(?:[:.](\d{1,2})(?:[:.](\d{1,2})(?:[.,](\d{0,9}))?)?)?)?\s*(.*)$`)
	numberRE = regexp.MustCompile(`^(\d{4})(\d\d)(\d\d)(?:[Tt]?(\d\d)(\d\d)(\d\d)?(?:[.,](\d{0,9}))?)?\s*(.*)$`)
	shortRE  = regexp.MustCompile(`^\d{12}(?:\D|$)`) // for MySQL, the year has only two digits then
	offsetRE = regexp.MustCompile(`^([+-])(\d\d):?(\d\d)?$`)
)

// Time parses a date, with or without a time and an offset from UTC. Without an offset, the time is
// in the zone. The year comes first: 01/02/2026 could mean two days.
func Time(s string, zone *time.Location) (time.Time, error) {
	bad := fmt.Errorf("%.64q is not a time like 2026-01-31 14:00:00 or 2026-01-31T14:00:00Z", s)
	m := timeParts(s)
	if m == nil {
		return time.Time{}, bad
	}
	var n [6]int // year, month, day, hour, minute, second
	for i := range 6 {
		n[i], _ = strconv.Atoi(m[i+1]) // "" is 0
	}
	nano, _ := strconv.Atoi((m[7] + "000000000")[:9])
	switch end := strings.ToUpper(m[8]); {
	case end == "":
	case end == "Z" || end == "UTC" || end == "GMT":
		zone = time.UTC
	default:
		o := offsetRE.FindStringSubmatch(end)
		if o == nil {
			return time.Time{}, bad
		}
		hours, _ := strconv.Atoi(o[2])
		minutes, _ := strconv.Atoi(o[3])
		if hours > 14 || minutes > 59 {
			return time.Time{}, bad
		}
		offset := hours*3600 + minutes*60
		if o[1] == "-" {
			offset = -offset
		}
		zone = time.FixedZone("", offset)
	}
	t := time.Date(n[0], time.Month(n[1]), n[2], n[3], n[4], n[5], nano, zone)
	if t.Month() != time.Month(n[1]) || t.Day() != n[2] || n[3] > 23 || n[4] > 59 || n[5] > 59 {
		return time.Time{}, fmt.Errorf("%.64q is no valid date and time", s)
	}
	return t, nil
}

// timeParts returns the match of timeRE or numberRE, or nil.
func timeParts(s string) []string {
	text := strings.TrimSpace(s)
	if m := timeRE.FindStringSubmatch(text); m != nil || shortRE.MatchString(text) {
		return m
	}
	return numberRE.FindStringSubmatch(text)
}
