package input

import (
	"math"
	"strings"
	"testing"
	"time"
)

// forms has what people type for one function: each text with its value, and texts that are refused,
// with a part of the error.
type forms[T comparable] struct {
	parse   func(string) (T, error)
	values  map[string]T
	refused map[string]string
}

func (f forms[T]) run(t *testing.T) {
	for text, want := range f.values {
		if got, err := f.parse(text); err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for text, cause := range f.refused {
		if got, err := f.parse(text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, cause)
		}
	}
}

func TestDuration(t *testing.T) {
	const day = 24 * time.Hour
	forms[time.Duration]{Duration, map[string]time.Duration{
		"0": 0, "30s": 30 * time.Second, "1h30m": 90 * time.Minute, "168h": 7 * day, "1.5h": 90 * time.Minute,
		"7d": 7 * day, "2w": 14 * day, "1d12h": 36 * time.Hour, "10 s": 10 * time.Second, " 5m ": 5 * time.Minute,
		"10 minutes": 10 * time.Minute, "1 day": day, "2 Weeks": 14 * day, "90 sec": 90 * time.Second,
		"1 h 30 min": 90 * time.Minute, "0.5d": 12 * time.Hour, "250ms": 250 * time.Millisecond, "1H": time.Hour,
		"-5s": -5 * time.Second,
	}, map[string]string{
		"": "is not a duration", "10": "has no unit: write 10s", "1.5": "has no unit", "5M": "is not a duration",
		"1 month": "is not a duration", "soon": "is not a duration", "7d x": "is not a duration",
		"999999999w": "too long", "106752d": "too long", "5 s 3": "is not a duration",
	}}.run(t)
}

func TestSize(t *testing.T) {
	forms[uint64]{
		Size,
		map[string]uint64{
			"0":         0,
			"1048576":   1 << 20,
			"10GB":      10e9,
			"64MiB":     64 << 20,
			"64 MiB":    64 << 20,
			"1.5k":      1536,
			"2T":        2 << 40,
			"1tib":      1 << 40,
			"5B":        5,
			"3kB":       3000,
			" 10 gb ":   10e9,
			"100 bytes": 100,
		},
		map[string]string{
			"":                     "is not a size",
			"GB":                   "is not a size",
			"-1":                   "is not a size",
			"+1":                   "is not a size",
			"1e-9":                 "is not a size",
			"10 GB x":              "is not a size",
			"10XB":                 "is not a size",
			"1.2.3":                "is not a size",
			"0x10":                 "is not a size",
			"NaN":                  "is not a size",
			"99999999TB":           "too large",
			"18446744073709551616": "too large",
		},
	}.run(t)
}

func TestBool(t *testing.T) {
	forms[bool]{Bool, map[string]bool{
		"true": true, "yes": true, "On": true, "1": true, " TRUE ": true, "false": false, "no": false, "OFF": false,
		"0": false,
	}, map[string]string{"": "neither true nor false", "maybe": "neither true nor false", "2": "neither"}}.run(t)
}

func TestTime(t *testing.T) {
	zone := time.FixedZone("", 3600)
	parse := func(s string) (string, error) {
		at, err := Time(s, zone)
		return at.UTC().Format("20060102 150405.999"), err
	}
	forms[string]{parse, map[string]string{
		"2026-01-31T14:00:00Z": "20260131 140000", "2026-01-31T14:00:00+02:00": "20260131 120000",
		"2026-01-31 14:00:00": "20260131 130000", "2026-01-31 14:00": "20260131 130000",
		"2026-01-31": "20260130 230000", "2026-1-5 3:04": "20260105 020400", "2026/01/31 14:00": "20260131 130000",
		"2026-01-31 14:00:00.123456": "20260131 130000.123", "2026-01-31 14:00:00 UTC": "20260131 140000",
		"2026-01-31 14:00 -0530": "20260131 193000", "2026-01-31t14:00:00z": "20260131 140000",
		"20260131": "20260130 230000", "20260131140000": "20260131 130000", "20260131T1400Z": "20260131 140000",
		"  2026-01-31  14:00  ": "20260131 130000", "2026-01-31 14": "20260131 130000",
		"2026-01-31 14:00:00,5": "20260131 130000.5", "20260131140000,25": "20260131 130000.25",
	}, map[string]string{
		"": "is not a time", "31.01.2026": "is not a time", "01/02/2026": "is not a time", "01/02/26": "is not a time",
		"14:00": "is not a time", "2026-02-30": "no valid date", "2026-13-01": "no valid date", "yesterday": "is not",
		"2026-01-31 25:00": "no valid date", "2026-01-31 14:60": "no valid date", "2026-01-31 14:00 CET": "is not",
		"2026-01-31 14:00 +25:00": "is not a time", "20260131140000123": "is not a time",
		"260101120000": "is not a time", // MySQL reads 2026-01-01 12:00:00, and not the year 2601
	}}.run(t)
}

func TestAddress(t *testing.T) {
	join := func(split func(string) (string, uint16, error)) func(string) ([2]any, error) {
		return func(s string) ([2]any, error) {
			host, port, err := split(s)
			return [2]any{host, port}, err
		}
	}
	forms[[2]any]{join(Address), map[string][2]any{
		"db1:3306": {"db1", uint16(3306)}, ":3307": {"", uint16(3307)}, "[::1]:80": {"::1", uint16(80)},
		" db1:3306 ": {"db1", uint16(3306)},
	}, map[string]string{
		"": "has no port", "db1": "has no port", "::1": "has no port", "[::1]": "has no port",
		"http://db1:80": "leave out http://", "db1:x": "no port number", "db1:70000": "no port number",
		"a:b:c": "is not HOST:PORT",
	}}.run(t)
	forms[[2]any]{join(func(s string) (string, uint16, error) { return Server(s, 3306) }), map[string][2]any{
		"db1": {"db1", uint16(3306)}, "db1:33": {"db1", uint16(33)}, "::1": {"::1", uint16(3306)},
		"[::1]": {"::1", uint16(3306)}, "[::1]:5": {"::1", uint16(5)}, " db1 ": {"db1", uint16(3306)},
	}, map[string]string{
		"": "not the address of a server", "db1:0": "not the address", ":3306": "not the address",
		"db1,db2": "not the address", "db1,db2:3306": "not the address", "db 1": "not the address", "db1:x": "no port",
	}}.run(t)
}

func TestAccount(t *testing.T) {
	parse := func(s string) ([2]string, error) {
		user, host, err := Account(s)
		return [2]string{user, host}, err
	}
	forms[[2]string]{
		parse,
		map[string][2]string{
			"bob": {"bob", "%"}, "bob@10.0.%": {"bob", "10.0.%"}, "'bob'@'%'": {"bob", "%"}, "ann @ %": {"ann", "%"},
			"`bob`@`DB1`": {"bob", "db1"}, `"bob"@localhost`: {"bob", "localhost"}, "'bob'": {"bob", "%"},
			"a@b@c": {"a@b", "c"}, "'it''s'@'%'": {"it's", "%"}, "'a@b'@'c'": {"a@b", "c"}, " bob ": {"bob", "%"},
			"bob@'%'": {"bob", "%"}, "my app": {"my app", "%"},
		},
		map[string]string{
			"bob@":       "no valid host",
			"'bob'@":     "no valid host",
			"'bob":       "no closing quote",
			"'bob'x":     "after the closing quote",
			"'bob'@'%'x": "after the closing quote",
			"bob@''":     "no valid host",
		},
	}.run(t)
}

// FuzzForms checks that no text makes a parser fail, or a value that is out of range.
func FuzzForms(f *testing.F) {
	for _, s := range []string{"7d", "10GB", "'a'@'b'", "[::1]:3306", "2026-01-31 14:00 +02:00", "\xff\xfea"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		_, _ = Duration(s)
		_, _ = Bool(s)
		if n, err := Size(s); err == nil && n > math.MaxInt64 {
			t.Errorf("%d bytes", n)
		}
		if at, err := Time(s, time.UTC); err == nil && (at.Year() < -1 || at.Year() > 10000) {
			t.Errorf("year %d", at.Year())
		}
		if _, host, err := Account(s); err == nil && host == "" {
			t.Error("an account without a host")
		}
		if host, port, err := Server(s, 3306); err == nil && (host == "" || port == 0) {
			t.Error("a server without an address")
		}
	})
}

// TestAddressHidesPassword: people paste the connection strings of their drivers.
func TestAddressHidesPassword(t *testing.T) {
	for _, text := range []string{
		"user:secret@tcp(db1)/", "user:secret@tcp(db1:3306)/shop", "mysql://user:secret@db1:3306", "user:secret@db1",
		"user/secret@db1", "user:secret://x@db1", "jdbc:mysql://db1/shop?password=secret", "Server=db1;Pwd=secret",
	} {
		_, _, ofAddress := Address(text)
		_, _, ofServer := Server(text, 3306)
		for _, err := range []error{ofAddress, ofServer} {
			if err == nil || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
}

func TestSome(t *testing.T) {
	for names, want := range map[string]string{"": "", "a b": "a, b", "a b c d e": "a, b and 3 more"} {
		if got := Some(strings.Fields(names), 2); got != want {
			t.Errorf("%q: got %q, want %q", names, got, want)
		}
	}
}
