package api

import (
	"net/url"
	"strings"
	"testing"

	"kingbus/internal/port/primaryproxy"
)

func TestConnectionFilter(t *testing.T) {
	all := []primaryproxy.Connection{
		{Client: "10.0.0.7:1", SeenAs: "k1:41000"}, {Client: "10.0.0.7:2", SeenAs: "k1:41001"},
		{Client: "[fd00::7]:3", SeenAs: "fd00::1:41002"}, {Client: "10.0.0.70:4", SeenAs: "fd00::1:4100"},
	}
	for query, want := range map[string]string{
		"": "1234", "limit=2": "12+", "address=10.0.0.7": "12", "address=::ffff:10.0.0.7&limit=1": "1+",
		"address=K1:41001": "2", "address=:41000": "1", "address=FD00:0::7": "3", "address=[fd00::7]:3": "3",
		"address=fd00::1:41002": "3", "address=fd00::1:4100": "4", "address=k2": "",
		"limit=0": "limit", "limit=10001": "limit", "address=k1:x": "address", "address=10.0.0.0/8": "address",
	} {
		q, _ := url.ParseQuery(query)
		f, err := ConnectionFilterOf(q)
		found, got := f.Apply(all), ""
		for _, c := range found.Connections {
			got += c.Client[len(c.Client)-1:]
		}
		if found.Matching > len(found.Connections) {
			got += "+"
		}
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ":")
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", query, got, want)
		}
	}
}
