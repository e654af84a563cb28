package mysqlctl

import "testing"

func TestSameSocket(t *testing.T) {
	for _, tc := range []struct {
		shown, local string
		want         bool
	}{
		{"10.0.0.1:40000", "10.0.0.1:40000", true},
		{"k1.example.com:40000", "10.0.0.1:40000", true},
		{"::ffff:10.0.0.1:40000", "10.0.0.1:40000", true},
		{"fd00::1:40000", "[fd00::1]:40000", true},
		{"10.0.0.1:40001", "10.0.0.1:40000", false},
		{"10.0.0.9:40000", "10.0.0.1:40000", false},
		{"localhost", "127.0.0.1:40000", false},
		{"", "pipe", false},
	} {
		if got := sameSocket(tc.shown, tc.local); got != tc.want {
			t.Errorf("%q for %s: %v", tc.shown, tc.local, got)
		}
	}
}
