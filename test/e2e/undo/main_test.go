package undo

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

var (
	cases     = flag.Int("cases", 12, "random cases of TestProperty for each flavour")
	busyCases = flag.Int("busy-cases", 6, "further cases of TestProperty for each flavour, with concurrent writers")
	families  = flag.Int("families", 2, "further cases of TestProperty for each flavour, with reused keys of parents")
	undos     = flag.Int("undos", 60, "random cases of TestRowsTogether for each flavour")
	series    = flag.Int("series", 5, "further cases of TestRowsTogether for each flavour, with several mistakes")
	flavours  = flag.String("flavours", "", "flavours with commas between them, such as mysql-8.4,mariadb-11.8; "+
		"by default, each test has its own list")
	everyCut  = flag.Bool("every-cut", false, "interrupt scripts after each statement, and not only after some")
	largeRows = flag.Int("rows", 30_000, "rows of the mistake in TestLarge")
)

func TestMain(m *testing.M) { rig.Main(m) }

var allFlavours = []mysqltest.Flavour{mysqltest.MySQL80, mysqltest.MySQL84, mysqltest.MySQL97, mysqltest.MariaDB118}

// eachFlavour runs a test for each flavour of -flavours, or else of a list.
func eachFlavour(t *testing.T, list []mysqltest.Flavour, test func(*testing.T, mysqltest.Flavour)) {
	if *flavours != "" {
		list = nil
		for name := range strings.SplitSeq(*flavours, ",") {
			if !slices.Contains(mysqltest.Flavours(), mysqltest.Flavour(name)) {
				t.Fatalf("-flavours: %q is not one of %q", name, mysqltest.Flavours())
			}
			list = append(list, mysqltest.Flavour(name))
		}
	}
	for _, flavour := range list {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			test(t, flavour)
		})
	}
}
