// Package version parses and compares the versions of MySQL and MariaDB.
//
// Versions are compared as numbers, never as text: MySQL 26.10 follows 26.7, which follows 9.7.
package version

import (
	"cmp"
	"strconv"
	"strings"
)

const (
	// oldPrefix comes before version 10 in MariaDB's greeting. Old clients compare only the first
	// character (RPL_VERSION_HACK in sql/sql_acl.cc).
	oldPrefix = "5.5.5-"
	// masked ends the version of a MariaDB that shows another text: see OfMariaDB.
	masked = "-MariaDB-masked"
)

// Version is the version of a server or a client library.
type Version struct {
	Major, Minor, Patch int
	MariaDB             bool
}

// Parse parses a text like 8.4.2-log or 5.5.5-10.11.19-MariaDB. ok is false unless it begins with
// three numbers. Numbers that are missing are 0.
//
// The number of a masked MariaDB means nothing. It counts as 10.2, the first one that can be
// masked.
func Parse(text string) (v Version, ok bool) {
	if strings.HasSuffix(text, masked) {
		return Version{Major: 10, Minor: 2, MariaDB: true}, true
	}
	if v.MariaDB = IsMariaDB(text); v.MariaDB && strings.HasPrefix(text, oldPrefix+"1") {
		text = text[len(oldPrefix):]
	}
	for _, part := range []*int{&v.Major, &v.Minor, &v.Patch} {
		rest := strings.TrimLeft(text, "0123456789")
		n, err := strconv.ParseUint(text[:len(text)-len(rest)], 10, 16)
		if err != nil {
			return v, false
		}
		*part = int(n)
		if text, ok = strings.CutPrefix(rest, "."); !ok {
			return v, part == &v.Patch
		}
	}
	return v, true
}

// Of returns what Parse finds in a text. A text that is no version is older than all versions.
func Of(text string) Version {
	v, _ := Parse(text)
	return v
}

// IsMariaDB reports whether the text is the version of a MariaDB.
func IsMariaDB(text string) bool { return strings.Contains(text, "MariaDB") }

// OfMariaDB returns the text to keep for a server that is known to be a MariaDB. Its option
// "version" can replace the text with any other, such as 5.7.99. Such a text gets a suffix, so that
// IsMariaDB is true.
func OfMariaDB(text string) string {
	if IsMariaDB(text) {
		return text
	}
	return text + masked
}

// Greeting returns the text that a server of this version has in its greeting.
func Greeting(text string) string {
	if IsMariaDB(text) && strings.HasPrefix(text, "10.") {
		return oldPrefix + text
	}
	return text
}

// AtLeast reports whether v is major.minor.patch or later.
func (v Version) AtLeast(major, minor, patch int) bool {
	return cmp.Or(cmp.Compare(v.Major, major), cmp.Compare(v.Minor, minor), cmp.Compare(v.Patch, patch)) >= 0
}

// MySQLAtLeast reports whether v is a MySQL of major.minor.patch or later.
func (v Version) MySQLAtLeast(major, minor, patch int) bool {
	return !v.MariaDB && v.AtLeast(major, minor, patch)
}

// Number returns v as in version comments: 80402 for 8.4.2, and 261000 for 26.10.0.
func (v Version) Number() int { return v.Major*10000 + v.Minor*100 + v.Patch }

// Older reports whether a is of an older series than b. The third number does not count.
func Older(a, b string) bool {
	series := Of(b)
	return !Of(a).AtLeast(series.Major, series.Minor, 0)
}
