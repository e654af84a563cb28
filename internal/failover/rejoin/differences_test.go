package rejoin

import (
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

func differed(replica, source string) func(*site) {
	return func(s *site) {
		d := roster.Difference{ID: "a", UUID: replica, Other: source, Tables: []string{"d.t"}}
		s.put(formats.DifferencesKey, []roster.Difference{d})
	}
}

// TestDonorAfterDifference: the copy ends the finding, and another replica can lack the same rows. So the source is
// the donor.
func TestDonorAfterDifference(t *testing.T) {
	for want, cause := range map[string]func(*site){"db3": sound, "db1": differed(uuidTwo, uuidOne)} {
		s := newSite(t)
		s.three = s.add("db3", uuidOther)
		s.three.Set("read_only=ON super_read_only=ON rpl_semi_sync_source_enabled=OFF").Replicate("db1", 3306, true)
		cause(s)
		if p, err := s.rejoiner.planCopy(t.Context(), "db2", copyTerms{force: true}); err != nil || p.From != want {
			t.Errorf("got %q and %v, want %s", p.From, err, want)
		}
	}
}

// TestFilterAfterRestore: the cluster knows a restored MySQL by its former UUID, and a backup by its new one.
func TestFilterAfterRestore(t *testing.T) {
	s := newSite(t)
	s.two.Set("server_uuid="+uuidOther).Replicate("db1", 3306, true)["Replicate_Ignore_DB"] = "shop"
	s.must(errOf(s.fleet.List(t.Context())))
	for _, uuid := range []string{uuidTwo, uuidOther} {
		if s.fleet.Now().Gate(health.BlocksBackup, mysqlctl.Server{UUID: uuid}, roster.Observed{}) == nil {
			t.Errorf("%s has no mark", uuid)
		}
	}
}
