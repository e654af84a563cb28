package trust

import (
	"testing"
	"time"

	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/certtest"
)

// TestSiteCA: a CA renews only a pinned key that it has issued for the server's address, for each kind of login.
func TestSiteCA(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var nobody certtest.Identity
		ca, foreign, trust := nobody.CA(t, "corp"), nobody.CA(t, "corp"), trustFor(wire.TLSPinned, "")
		record := func(id certtest.Identity) certtest.Identity {
			a := follow.Authority{Key: id.Key(), Names: wire.Names(id.Chain[0]), CA: wire.EncodeCertificates(ca.Chain)}
			if err := trust.follow.PutAuthority(t.Context(), a); err != nil {
				t.Fatal(err)
			}
			return id
		}
		expect := func(host string, id certtest.Identity, trusted bool) {
			t.Helper()
			for _, purpose := range []dialer.Purpose{dialer.Visit, dialer.Read, dialer.Manage} { // a Guard pins nothing
				if err := shows(t, trust, host, dialer.Target{Purpose: purpose}, id.Chain); (err == nil) != trusted {
					t.Fatalf("purpose %d: %v", purpose, err)
				}
			}
			if trusted && trust.WrongKey(host+":1") {
				t.Fatal("a trusted key would close the port")
			}
		}
		expect("db1", record(ca.Server(t, "db1")), true) // the record precedes the pin
		expect("r1", record(ca.Server(t, "mysql.corp")), true)
		expect("r1", ca.Server(t, "r1"), false) // its pinned certificate lacks the name
		record(ca.Server(t, "r1"))
		expect("r1", ca.Server(t, "r1"), false) // that key was never pinned

		for _, id := range []certtest.Identity{
			foreign.Server(t, "db1"), ca.Server(t, "r1"), nobody.Server(t, "db1"), nobody,
		} {
			expect("db1", id, false)
		}
		last, unused := ca.CA(t, "next year").Server(t, "db1"), ca.Server(t, "db1")
		expect("db1", last, true)
		if keys, _ := trust.follow.Keys("db1:1"); keys.Key != last.Key() || !trust.Expiring("db1:1").IsZero() {
			t.Fatalf("an older node would refuse the new key, or it expires: %+v", keys)
		}
		for range 20 { // other records must not push that of a pinned key out
			record(ca.Server(t, "r2"))
		}
		if n := len(trust.follow.Authorities()); n != 14 {
			t.Errorf("there are %d records, want the newest 12 and those of two pinned keys", n)
		}

		time.Sleep(certtest.Lifetime + time.Hour)
		expect("db1", unused, false)
		expect("db1", last, true)
		if trust.Expiring("db1:1").IsZero() {
			t.Error("the expiry is not reported")
		}
		expect("db1", ca.Server(t, "db1"), true)

		other := foreign.Server(t, "db1")
		if err := trust.follow.Accept(t.Context(), "db1:1", follow.Accept{Next: new(other.Key())}); err != nil {
			t.Fatal(err)
		}
		expect("db1", other, true)
		expect("db1", ca.Server(t, "db1"), false) // the trust has ended with the pin
		expect("db1", foreign.Server(t, "db1"), false)
	})
}

// TestWrongKey: a node remembers a wrong key until the server shows the right one, or an operator accepts a key.
func TestWrongKey(t *testing.T) {
	var nobody certtest.Identity
	right, wrong, third := nobody.Server(t), nobody.Server(t), nobody.Server(t)
	for name, accept := range map[string]follow.Accept{
		"right again": {}, "accepted": {Key: new(wrong.Key())}, "accepted as the next": {Next: new(wrong.Key())},
		"another one accepted": {Key: new(third.Key())}, "forgotten": {Key: new("")},
	} {
		trust := trustFor(wire.TLSPinned, "")
		login := func(id certtest.Identity) {
			_ = shows(t, trust, "db1", dialer.Target{Purpose: dialer.Read}, id.Chain)
		}
		login(right)
		login(wrong)
		if !trust.WrongKey("db1:1") || trust.WrongKey("r1:1") {
			t.Fatal("only db1 has shown a wrong key")
		}
		if accept == (follow.Accept{}) {
			login(right)
		}
		if err := trust.follow.Accept(t.Context(), "db1:1", accept); err != nil || trust.WrongKey("db1:1") {
			t.Errorf("%s: the key still counts as wrong: %v", name, err)
		}
	}
}
