package zones

import (
	"net/netip"
	"testing"
)

func TestRespond(t *testing.T) {
	const (
		query   = "id\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00"
		a, aaaa = "\x00\x00\x01\x00\x01", "\x00\x00\x1c\x00\x01"
		record  = "\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x01\x00\x04\x0a\x4d\x00\x02"
	)
	known := map[string]netip.Addr{"db1": netip.MustParseAddr("10.77.0.2")}
	lookUp := func(name string) netip.Addr { return known[name] }
	for question, want := range map[string]string{
		"\x03db1" + a:    "id\x85\x80\x00\x01\x00\x01\x00\x00\x00\x00\x03db1" + a + record,
		"\x03db1" + aaaa: "id\x85\x80\x00\x01\x00\x00\x00\x00\x00\x00\x03db1" + aaaa,
		"\x03db2" + a:    "id\x85\x83\x00\x01\x00\x00\x00\x00\x00\x00\x03db2" + a,
	} {
		whole := []byte(query + question)
		if got := respond(whole, lookUp); string(got) != want {
			t.Errorf("%q: got %q, want %q", question, got, want)
		}
		for n := range whole {
			if got := respond(whole[:n], lookUp); got != nil {
				t.Errorf("the truncated query %q gets %q", whole[:n], got)
			}
		}
	}
}
