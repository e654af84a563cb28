package health

import "testing"

// TestStartOptionsNeedLeader: with these options, a replica stays stopped unless the leader starts it.
func TestStartOptionsNeedLeader(t *testing.T) {
	for _, tc := range []struct{ managed, leftAlone, advised bool }{
		{true, false, true}, {true, true, false}, {false, false, false},
	} {
		s := newSite(true)
		both(maria, column("Source_User", "kingbus-db"))(s)
		s.Managed, s.LeftAlone = tc.managed, tc.leftAlone
		if s.judge(t).Contains(StartsApplier) != tc.advised {
			t.Errorf("%+v: got the opposite", tc)
		}
	}
}
