package mysqlctl

import "testing"

func TestOlder(t *testing.T) {
	for _, tc := range []struct {
		a, b string
		want bool
	}{
		{"8.0.36", "8.4.1", true}, {"8.4.1", "8.4.9", false}, {"9.7.4-2", "8.4.1", false}, {"9.1.0", "9.7.0", true},
		{"10.0", "9.9", false},
	} {
		if got := Older(tc.a, tc.b); got != tc.want {
			t.Errorf("%s older than %s: %v", tc.a, tc.b, got)
		}
	}
}
