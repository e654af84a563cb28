package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestOtherSettings: which differences refuse a switchover or a failover, and what a failover sets.
func TestOtherSettings(t *testing.T) {
	for _, tc := range []struct{ source, replica, want string }{
		{"sql_mode=A", "sql_mode=B", "switchover [{sql_mode A}]"},
		{
			"collation_server=a_bin character_set_server=a", "collation_server=b_bin character_set_server=b",
			"switchover [{character_set_server a} {collation_server a_bin}]",
		},
		{"character_set_server=utf8", "character_set_server=utf8mb3", "[]"},
		{"time_zone=+09:00 system_time_zone=UTC", "system_time_zone=CET", "switchover [{time_zone +09:00}]"},
		{"time_zone=+09:00 system_time_zone=UTC", "time_zone=+09:00 system_time_zone=CET", "[]"},
		{"system_time_zone=CET", "time_zone=+09:00 system_time_zone=CEST", "switchover [{time_zone SYSTEM}]"},
		{"system_time_zone=CET", "time_zone=+09:00 system_time_zone=UTC", "switchover failover [{time_zone SYSTEM}]"},
		{"system_time_zone=UTC", "system_time_zone=CET", "switchover failover []"},
		{"system_time_zone=UTC", "time_zone=+00:00 system_time_zone=CET", "[]"},
		{"system_time_zone=EST", "system_time_zone=CDT", "switchover failover []"},
		{"system_time_zone=EST", "system_time_zone=EDT", "[]"},
		{"system_time_zone=BST", "system_time_zone=GMT", "[]"},
		{"system_time_zone=IST", "system_time_zone=GMT", "[]"},
		{"system_time_zone=-03", "system_time_zone=-04", "[]"},
		{"system_time_zone=GMT", "system_time_zone=UTC", "switchover failover []"},
		{"system_time_zone=AEDT", "system_time_zone=AEST", "[]"},
	} {
		s := newSite(true)
		s.source.Set(tc.source)
		s.it.Set(tc.replica)
		found := slices.DeleteFunc(s.judge(t), func(f Finding) bool { return f.ID != OtherSettings })
		got := fmt.Sprint(found.Assignments())
		if len(found.With(BlocksFailover)) > 0 {
			got = "failover " + got
		}
		if len(found.With(BlocksSwitchover)) > 0 {
			got = "switchover " + got
		}
		if got != tc.want {
			t.Errorf("%s after %s: got %s, want %s", tc.replica, tc.source, got, tc.want)
		}
	}
}

// TestSameAbbreviation: IST is both in Ireland and in India.
func TestSameAbbreviation(t *testing.T) {
	s := newSite(true)
	s.source.Set("system_time_zone=IST")
	s.it.Set("system_time_zone=IST").Country = "India"
	got := s.judge(t).With(BlocksFailover).Line()
	if !strings.Contains(got, "+05:30/+05:30") || !strings.Contains(got, "+00:00/+01:00") {
		t.Errorf("got %q", got)
	}
}

// TestAcceptedZone: an acceptance outlasts the summer, and a failover leaves an accepted value alone.
func TestAcceptedZone(t *testing.T) {
	s := newSite(true)
	s.source.Set("system_time_zone=UTC sql_mode=A")
	s.it.Set("system_time_zone=CET sql_mode=B")
	for _, f := range s.judge(t) {
		s.Accepted = append(s.Accepted, f.Acceptance())
	}
	s.it.Set("system_time_zone=CEST")
	if found := s.judge(t); len(found.With(promotion)) > 0 || len(found.Assignments()) > 0 {
		t.Errorf("got %s", found.Line())
	}
}
