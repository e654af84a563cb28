package verdict

import (
	"strings"
	"testing"
)

// TestPorts: a port that does not check changes the claim, and never the failover.
func TestPorts(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Facts)
		want   LossCode
	}{
		"linked":         {func(*Facts) {}, LossUnknown},
		"MariaDB ended":  {func(f *Facts) { f.Linked, f.Ending, f.MariaDB = false, EndCrash, true }, LossUnknown},
		"MySQL crashed":  {func(f *Facts) { f.Linked, f.Ending = false, EndCrash }, LossNothing},
		"read to an end": {func(f *Facts) { f.Linked, f.Ending, f.MariaDB = false, EndRead, true }, LossNothing},
		"not managed":    {func(f *Facts) { f.Managed = false }, LossNothing},
		"another tool":   {func(f *Facts) { f.Auto, f.Follow = false, true }, LossNothing},
		"not strict":     {func(f *Facts) { f.Guarantee.Risks = []string{"a timeout"} }, LossPossible},
	} {
		for _, port := range []Port{{Node: "k2"}, {Node: "k2", Refusal: "Too many connections"}} {
			f := Facts{Auto: true, Linked: true, Managed: true, Witnessed: true, Guarantee: &Guarantee{SemiSync: true}}
			tc.change(&f)
			before := Of(f)
			f.Ports = []Port{port}
			v := Of(f)
			if v.Loss.Code != tc.want || v.Failover != before.Failover || v.Writes != before.Writes {
				t.Errorf("%s, %+v: got %+v", name, port, v)
			}
			if tc.want == LossUnknown && (len(v.Loss.Exceptions.DirectOnly()) > 0 ||
				!strings.Contains(v.Loss.Text, "of k2") || !strings.Contains(v.Loss.Text, port.Refusal)) {
				t.Errorf("%s, %+v: got %+v", name, port, v.Loss)
			}
		}
	}
}
