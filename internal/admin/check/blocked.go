package check

import "slices"

// A MySQL server blocks a host after max_connect_errors interrupted logins (error 1129). Open connections go on, so
// only the logins of the voters show a block.

func (l Login) blockedBySource() bool { return l.Source && l.Code == VoterBlocked }

// AsLearner returns what the status has of a node that does not vote: a block by the source, Closed and Loopback.
func (v Voter) AsLearner() []Voter {
	out := Voter{Name: v.Name, Forwards: v.Forwards, Closed: v.Closed, Learner: true, Loopback: v.Loopback}
	if i := slices.IndexFunc(v.Logins, Login.blockedBySource); i >= 0 {
		out.Logins = v.Logins[i : i+1]
	} else if len(v.Loopback) == 0 && !v.Closed {
		return nil
	}
	return []Voter{out}
}

// BlockedPorts names the nodes through which applications cannot connect, because the source blocks them.
func BlockedPorts(all []Voter) (names []string) {
	for _, v := range all {
		if v.Forwards && slices.ContainsFunc(v.Logins, Login.blockedBySource) {
			names = append(names, v.Name)
		}
	}
	return names
}

// repeatsBlock reports whether the login with the managing account has met the same block as that of the link.
func (v Voter) repeatsBlock(link Login) bool {
	return link.Server == "" && link.Code == VoterBlocked && slices.ContainsFunc(v.Logins, func(l Login) bool {
		return l.Server != "" && l.Code == VoterBlocked && l.Address == link.Address
	})
}
