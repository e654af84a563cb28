package gtid

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

// positionCases are the inputs in testdata/position.golden. Each line there has the input and what
// MariaDB then has in gtid_slave_pos, or the number of its error, both quoted as in Go.
var positionCases = []string{
	"", "0-1-100", "1-2-50,0-1-100", "0-1-0", "0-0-0", "00-01-0100", "+0-+1-+100", " 0-1-100", "0- 1- 100",
	"\t0-1-100", "0 -1-100", "0-1-100 ", "0-1-100\n", "\n0-1-100", "0-1-100, 1-1-1", "0-1-100 ,1-1-1", ",", ",0-1-1",
	"0-1-1,", "0-1-1,,1-1-1",
	"0-1", "0-1-", "0-1-1-2", "0--1-2", "-1-2-3", "a", "0-1-1x", "0x1-1-1",
	"4294967295-4294967295-9223372036854775806", "4294967296-1-1", "1-4294967296-1",
	"0-1-1,0-2-2", "0-1-1,0-1-1", "3-1-1,2-1-1,1-1-1",
}

const positionGolden = "testdata/position.golden"

// TestPositionGolden: ParsePosition accepts what MariaDB accepts.
func TestPositionGolden(t *testing.T) {
	b, err := os.ReadFile(positionGolden)
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	for _, text := range positionCases {
		p, err := ParsePosition(text)
		got := p.String()
		if errors.As(err, new(*DomainError)) {
			got = "error 1943"
		} else if err != nil {
			got = "error 1941"
		}
		fmt.Fprintf(&want, "%q %q\n", text, got)
	}
	if got := string(b); got != want.String() {
		t.Errorf("MariaDB:\n%s\nParsePosition:\n%s", got, want.String())
	}
}

// TestAgainstMariaDB compares the golden file with a real server.
func TestAgainstMariaDB(t *testing.T) {
	need.NoRace(t)
	s := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MariaDB118})
	var answers strings.Builder
	for _, text := range positionCases {
		got := ""
		err := s.Exec(t.Context(), "SET GLOBAL gtid_slave_pos = "+quote(text))
		var refused *mysqltest.SQLError
		if errors.As(err, &refused) {
			got = fmt.Sprintf("error %d", refused.Code)
		} else if err == nil {
			got, err = s.QueryValue(t.Context(), "SELECT @@GLOBAL.gtid_slave_pos")
		}
		if err != nil && refused == nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&answers, "%q %q\n", text, got)
	}
	if *update {
		if err := os.WriteFile(positionGolden, []byte(answers.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(positionGolden); err != nil || string(want) != answers.String() {
		t.Errorf("%s differs from the answers of this server (%v); run with -update and look at the difference",
			positionGolden, err)
	}
}
