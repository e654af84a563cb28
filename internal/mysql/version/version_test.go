package version

import "testing"

func TestParse(t *testing.T) {
	for _, tc := range []struct {
		text string
		want Version
		ok   bool
	}{
		{"8.4.2-log", Version{8, 4, 2, false}, true},
		{"26.10.0", Version{26, 10, 0, false}, true},
		{"8.0.mysql_aurora.3.04", Version{8, 0, 0, false}, false},
		{"9.7", Version{9, 7, 0, false}, false},
		{"5.5.5-10.11.19-MariaDB-log", Version{10, 11, 19, true}, true},
		{"5.5.5-log", Version{5, 5, 5, false}, true},
		{OfMariaDB("11.8.3-MariaDB"), Version{11, 8, 3, true}, true},
		{OfMariaDB("5.7.99"), Version{10, 2, 0, true}, true},
		{OfMariaDB(OfMariaDB("26.7.0")), Version{10, 2, 0, true}, true},
		{"99999999999.1.1", Version{}, false},
		{"", Version{}, false},
	} {
		if got, ok := Parse(tc.text); got != tc.want || ok != tc.ok {
			t.Errorf("%q: got %+v, %v; want %+v, %v", tc.text, got, ok, tc.want, tc.ok)
		}
	}
}

func TestOrder(t *testing.T) {
	rising := []string{"5.7.44", "8.0.36", "8.4.1", "9.1.0", "9.7.4-2", "10.0", "26.7.1", "26.10.0", "27.1.0"}
	for i, a := range rising {
		for k, b := range rising {
			if Older(a, b) != (i < k) || (Of(a).Number() < Of(b).Number()) != (i < k) {
				t.Errorf("%s and %s are in the wrong order", a, b)
			}
		}
	}
	if Older("8.4.1", "8.4.9") {
		t.Error("8.4.1 is of an older series than 8.4.9")
	}
}
