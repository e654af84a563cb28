package check

import (
	"testing"

	"kingbus/internal/health"
)

func TestAlike(t *testing.T) {
	for _, tc := range []struct {
		found health.Finding
		want  Answer
	}{
		{health.Finding{ID: "other_accounts"}, Yes},
		{health.Finding{ID: "other_settings"}, No},
		{health.Finding{ID: "other_settings", Accepted: true}, Yes},
		{health.Finding{ID: "other_variables", Effects: health.Remark}, No},
		{health.Finding{ID: "other_installed", Effects: health.Remark}, No},
		{health.Finding{ID: "installed_not_compared", Effects: health.Remark, Unknown: true}, Unknown},
		{health.Unreachable("r2", "it is down"), Unknown},
	} {
		f := findings{warnings: []health.Finding{tc.found}}
		plain := f.report(nil)
		alike := plain.WithAlike().Only(append(health.Goals(), health.Alike)).WithUnused(health.CDC)
		if plain.Answer != Yes || alike.Answer != tc.want || (len(alike.Obstacles) == 0) != (tc.want == Yes) {
			t.Errorf("%+v: %s, and %+v", tc.found, plain.Answer, alike)
		}
	}
}
