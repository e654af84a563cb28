package input

import (
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// durationRE matches one number with its unit.
var durationRE = regexp.MustCompile(`^\s*([0-9]+(?:\.[0-9]*)?|\.[0-9]+)\s*([A-Za-zµμ]+)`)

// Duration parses a duration like 90s, 15m, 1h30m, 7d, 2w, 1y (365 days) or "10 minutes". A number
// needs a unit, except 0.
func Duration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	rest, total := strings.TrimSpace(s), time.Duration(0)
	if _, err := strconv.ParseFloat(rest, 64); err == nil {
		return 0, fmt.Errorf("%.64q has no unit: write %[1]ss, %[1]sm or %[1]sh", rest)
	}
	bad := fmt.Errorf("%.64q is not a duration like 30s, 15m, 12h or 7d", s)
	if rest == "" {
		return 0, bad
	}
	for rest != "" {
		m := durationRE.FindStringSubmatch(rest)
		if m == nil {
			return 0, bad
		}
		unit := durationUnit(m[2])
		if unit == 0 {
			return 0, bad
		}
		n, err := strconv.ParseFloat(m[1], 64)
		if err != nil || n*float64(unit) >= float64(math.MaxInt64-total) {
			return 0, fmt.Errorf("%.64q is too long", s)
		}
		total += time.Duration(n * float64(unit))
		rest = strings.TrimSpace(rest[len(m[0]):])
	}
	return total, nil
}

// durationUnit returns the length of a unit, or 0. A capital M could mean months.
func durationUnit(name string) time.Duration {
	if name == "M" {
		return 0
	}
	switch strings.ToLower(name) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "msec", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	case "y", "yr", "year", "years":
		return 365 * 24 * time.Hour
	}
	return 0
}

// generatedRE matches a number as YAML and Helm write it.
var generatedRE = Pattern(`^[0-9]{1,20}(_[0-9]{3}){0,6}(\.[0-9]{1,20})?([eE]\+?[0-9]{1,2})?$`)

// Digits returns a whole number like 1e+06, 1_000 or 3.0 as plain digits. It only trims any other text.
func Digits(s string) string {
	s = strings.TrimSpace(s)
	if generatedRE().MatchString(s) {
		if n, ok := new(big.Rat).SetString(strings.ReplaceAll(s, "_", "")); ok && n.IsInt() {
			return n.RatString()
		}
	}
	return s
}

// sizeUnit returns a unit of sizes. A single letter has the same meaning as in MySQL.
func sizeUnit(name string) (uint64, bool) {
	switch strings.ToLower(name) {
	case "", "b", "byte", "bytes":
		return 1, true
	case "kb":
		return 1e3, true
	case "mb":
		return 1e6, true
	case "gb":
		return 1e9, true
	case "tb":
		return 1e12, true
	case "k", "ki", "kib":
		return 1 << 10, true
	case "m", "mi", "mib":
		return 1 << 20, true
	case "g", "gi", "gib":
		return 1 << 30, true
	case "t", "ti", "tib":
		return 1 << 40, true
	}
	return 0, false
}

// Size parses a number of bytes: 1048576, 64MiB, 10 GB, 1.5TiB. kB, MB, GB and TB are powers of 1000.
// KiB …, Ki … and K, M, G, T are powers of 1024.
func Size(s string) (uint64, error) {
	bad := fmt.Errorf("%.64q is not a size like 10GB, 64MiB or 1048576", s)
	text := Digits(s)
	cut := strings.LastIndexAny(text, "0123456789.") + 1
	factor, ok := sizeUnit(strings.TrimSpace(text[cut:]))
	if !ok {
		return 0, bad
	}
	if n, err := strconv.ParseUint(text[:cut], 10, 64); err == nil {
		if n > math.MaxInt64/factor {
			return 0, fmt.Errorf("%.64q is too large", s)
		}
		return n * factor, nil
	}
	if strings.Trim(text[:cut], "0123456789.") != "" { // no sign and no exponent
		return 0, bad
	}
	f, err := strconv.ParseFloat(text[:cut], 64)
	if err != nil {
		return 0, bad
	}
	if f *= float64(factor); f >= math.MaxInt64 {
		return 0, fmt.Errorf("%.64q is too large", s)
	}
	return uint64(f), nil
}

// LacksUnit reports whether a size is a bare number that is too small to mean bytes.
func LacksUnit(size string) bool {
	n, err := strconv.ParseFloat(Digits(size), 64)
	return err == nil && n > 0 && n < 1<<16
}

// minutesRE matches a few minutes in the form that could also mean months.
var minutesRE = regexp.MustCompile(`^\s*[1-9][0-9]?\s*m\s*$`)

// MayMeanMonths reports whether a duration has the form 6m.
func MayMeanMonths(duration string) bool { return minutesRE.MatchString(duration) }

// FormatDuration returns a duration in the largest unit that divides it, like 14d or 250ms.
func FormatDuration(d time.Duration) string {
	for _, name := range []string{"d", "h", "min", "s", "ms"} {
		if unit := durationUnit(name); d != 0 && d%unit == 0 {
			return fmt.Sprintf("%d%s", d/unit, name)
		}
	}
	return d.String()
}

// FormatSize returns a size in the largest unit that divides it, like 500GB or 64MiB.
func FormatSize(n uint64) string {
	for _, name := range []string{"TiB", "TB", "GiB", "GB", "MiB", "MB", "KiB", "kB"} {
		if unit, _ := sizeUnit(name); n != 0 && n%unit == 0 {
			return fmt.Sprintf("%d%s", n/unit, name)
		}
	}
	return fmt.Sprintf("%dB", n)
}
