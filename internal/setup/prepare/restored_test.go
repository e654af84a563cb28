package prepare

import (
	"testing"

	"kingbus/internal/mysql/gtid"
)

// TestIsRestored: a server of another cluster keeps its passwords. TestLife of test/e2e/secrets has real restores.
func TestIsRestored(t *testing.T) {
	const ours, theirs = "3e11fa47-71ca-11e1-9e33-c80aa9429562", "4e11fa47-71ca-11e1-9e33-c80aa9429562"
	for _, c := range []struct {
		executed       string
		readOnly, want bool
	}{
		{ours + ":1-5", true, true},
		{ours + ":1-5", false, false},
		{ours + ":1-5," + theirs + ":1", true, false},
		{theirs + ":1-5", true, false},
		{"", true, false},
	} {
		p := pair()
		s := p.replicas()[0]
		known, err := gtid.ParseSet(ours + ":1-9")
		if err == nil {
			s.Executed, err = gtid.ParseSet(c.executed)
		}
		p.view.Executed, p.source().Executed, s.ReadOnly, s.Channel = known, known, c.readOnly, nil
		if err != nil || p.isRestored(s) != c.want {
			t.Errorf("%+v: got the opposite, %v", c, err)
		}
	}
}
