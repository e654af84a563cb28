package check

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
)

// TestBlocked: each block is named once, with its remedy. Only one that applications meet changes the headline.
func TestBlocked(t *testing.T) {
	managing := Login{Server: "db1", Address: "db1:3306", Source: true, Tried: true, Code: VoterBlocked}
	link := Login{Address: "db1:3306", Source: true, Link: true, Tried: true, Code: VoterBlocked}
	replica := Login{Server: "r1", Address: "r1:3306", Tried: true, Code: VoterBlocked}
	node := func(forwards bool, logins ...Login) Voter {
		return Voter{Name: "k2", Forwards: forwards, Logins: logins}
	}
	const free, blocked = "applications can write", "applications cannot connect through k2"
	for name, tc := range map[string]struct {
		voters   []Voter
		unlinked bool
		headline string
	}{
		"with a port":    {voters: []Voter{node(true, managing, link)}, headline: blocked},
		"without a port": {voters: []Voter{node(false, managing, link)}, headline: free},
		"at a replica":   {voters: []Voter{node(true, replica)}, headline: free},
		"a learner":      {voters: node(true, replica, managing, link).AsLearner(), headline: blocked},
		"without a link": {voters: []Voter{node(true, link)}, unlinked: true, headline: blocked},
	} {
		for version, remedy := range map[string]string{"8.4.2": "TRUNCATE", "11.8.2-MariaDB": "FLUSH HOSTS"} {
			facts := verdict.Facts{Managed: true, Linked: !tc.unlinked, Unblock: instance.Unblock(version)}
			s := verdict.Summarize(facts, verdict.Situation{BlockedPorts: BlockedPorts(tc.voters)})
			advises := s.Writes.Code == verdict.WritesBlocked && strings.Contains(s.Writes.Next, remedy)
			if !strings.HasPrefix(s.Headline, tc.headline) || tc.headline == blocked && !advises {
				t.Errorf("%s: %s: %+v", name, s.Headline, s.Writes)
			}
			found := OfVoters(tc.voters, facts, &s.Failover)
			if len(found) != 1 || found[0].ID != VoterBlocked || !strings.Contains(found[0].Next, remedy) {
				t.Errorf("%s: %+v", name, found)
			}
		}
	}
	if listed := slices.Concat(node(true, replica).AsLearner(), node(true).AsLearner()); len(listed) > 0 {
		t.Errorf("learners that the source admits are listed: %+v", listed)
	}
}
