package input

import (
	"net/netip"
	"strings"
	"testing"
)

func TestNetworks(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "",
		"'ALL'":                        "0.0.0.0/0,::/0",
		"10.0.1.7/24, 10.0.2.9 [::1],": "10.0.1.0/24,10.0.2.9/32,::1/128",
		"'::ffff:10.0.0.0/104'":        "10.0.0.0/8",
		"fe80::1%eth0\nFD00::/8":       "fe80::1/128,fd00::/8",
	} {
		if got, err := ParseNetworks(text); err != nil || got.String() != want {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"app1", "10.0.%", "10.0.0.0/33", "10.0.0.1:3306", "010.0.0.1", "*", strings.Repeat("::1,", maxNetworks+1),
		"0.0.0.0", "[::]",
	} {
		if got, err := ParseNetworks(text); err == nil {
			t.Errorf("%q: got %q", text, got)
		}
	}
	list, _ := ParseNetworks("10.0.1.0/24,fe80::/10")
	for ip, want := range map[string]bool{
		"10.0.1.255": true, "::ffff:10.0.1.1": true, "fe80::1%eth0": true, "10.0.2.0": false, "::1": false,
	} {
		if list.Contains(netip.MustParseAddr(ip)) != want {
			t.Errorf("%s: want %t", ip, want)
		}
	}
}

// FuzzNetworks: the stored form of a list means the same as the typed one.
func FuzzNetworks(f *testing.F) {
	f.Add("10.0.1.7/24, ::ffff:1.2.3.4 [::1]")
	f.Fuzz(func(t *testing.T, text string) {
		list, _ := ParseNetworks(text)
		if again, err := ParseNetworks(list.String()); err != nil || again.String() != list.String() {
			t.Errorf("%q became %q, and then %q, %v", text, list, again, err)
		}
	})
}
