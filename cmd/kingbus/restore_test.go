package main

import (
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
)

func TestRestoreFlags(t *testing.T) {
	const on = "--server=r1 --user=u "
	for args, want := range map[string]string{
		"":                                      "say what to restore",
		on + "--to=latest --before-gtid=x":      "none of the others can be",
		"--to=latest":                           "restore replay HOST",
		on + "--to=yesterday":                   "neither a time like",
		on + "--to=01/02/2026":                  "neither a time like",
		on + "--to=soon":                        `also takes "latest"`,
		on + "--to 2026-12-01 12:00:00":         `"12:00:00" is one argument too many`,
		on + "--before-gtid=23":                 "--before-gtid",
		on + "--to=2h --backup-gtids=no":        "neither a GTID set nor a file",
		on + "--to=2h --backup-gtids=/dev/null": "has no GTIDs",
		on + "--to=2h --skip-gtid=":             "skip nothing",
		on + "--to=2h --skip-gtid=23":           "--skip-gtid",
		"--user=u --server=a:b:c --to=2h":       "the server: ",

		"into":                                "an argument is missing",
		"into d":                              "name the moment",
		"--into d":                            "name the moment",
		"--into table --to=2h --yes":          "--yes needs",
		"into d --to=2h --before-gtid=x":      "none of the others can be",
		"into d --to=2h --server=r1":          "unknown flag: --server",
		"--to=backup into d --replica":        "needs the binlog",
		"table a.b":                           "--user NAME",
		"table a.b --replica":                 "unknown flag: --replica",
		"table a.b c.d --user=u --yes":        "of one database",
		"table a.b a.* --user=u --yes":        "of one database",
		"table a.b a.c --as=d --user=u --yes": "--as 'a_old.*'",
		"replay r1 --user=u":                  "name the moment",
		"replay r1 --to=2h":                   "--user NAME",
		"replay r1 --to=backup":               "restore into DIR",
		"replay r1 --server=r2":               "unknown flag: --server",

		"into d --in-place --to=backup":            "uses no backup",
		"into d --in-place --to=2h --backup=b":     "uses no backup",
		"into d --in-place --to=2h --variable=a=1": "--variable needs NAME=VALUE",
		"into d --to=2h --confirm-clone":           "needs --in-place",
		"table a.b --from-dir=d":                   "needs --in-place",
		"table a.b --in-place":                     "--from-dir DIR",
		"--into d --to=2h --in-place --from-dir=e": "cannot be used with --into",
		on + "--to=2h --in-place":                  "needs `kingbus restore into`",
	} {
		r := call(t, nil, append([]string{"restore"}, strings.Fields(args)...)...)
		if r.code != cli.ExitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%q: %d %s, want %q", args, r.code, r.stderr, want)
		}
	}
}
