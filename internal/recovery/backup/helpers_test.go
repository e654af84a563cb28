package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
)

// wantError checks that an error has a text, or is nil for "".
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q", err, text)
	}
}

func writeFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		wantError(t, os.MkdirAll(filepath.Dir(path), 0o700), "")
		wantError(t, os.WriteFile(path, []byte(name), 0o600), "")
	}
}

func setOf(t *testing.T, text string) gtid.Set {
	set, err := gtid.ParseAnySet(text)
	wantError(t, err, "")
	return set
}

// standIn is a mysqld whose option files have the arguments in the file mysqld.options beside it, and whose built-in
// data directory is /var/lib/mariadb.
const standIn = `#!/bin/sh
echo mysqld Ver 8.4.2
case "$*" in
*--print-defaults) [ ! -e $0.options ] || cat $0.options ;;
*--help) printf '%s\n' 'Default options are read from' /nonexistent 'The following groups are read: mysqld' \
	'Variables (--variable-name=value)' 'datadir   /var/lib/mariadb/' ;;
esac
`
