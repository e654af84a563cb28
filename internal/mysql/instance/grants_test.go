package instance

import (
	"fmt"
	"strings"
	"testing"
)

var shownGrants = []string{
	"GRANT SELECT, RELOAD, REPLICATION SLAVE ON *.* TO `u`@`%` WITH GRANT OPTION",
	"GRANT BACKUP_ADMIN,CLONE_ADMIN,INVOKE_S3 ON *.* TO `u`@`%`",
	"GRANT ALL PRIVILEGES ON `*`.* TO `u`@`%`",
	"GRANT `role`@`%` TO `u`@`%`",
	"REVOKE SELECT ON `mysql`.* FROM `u`@`%`",
	`REVOKE SELECT ON "pay""roll".* FROM "u"@"%"`,
}

func TestGrants(t *testing.T) {
	const wanted = "RELOAD, CLONE_ADMIN, PROCESS"
	g := ParseGrants(shownGrants)
	got := fmt.Sprint(g.Missing(wanted), g.Ungrantable(wanted), g.Revoked("SELECT"), g.SeesTables(),
		ParseGrants(shownGrants[:5]).SeesTables())
	if want := `[PROCESS] [CLONE_ADMIN PROCESS] [pay"roll] false true`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzParseGrants(f *testing.F) {
	for _, line := range shownGrants {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		if len(ParseGrants([]string{line}).Missing("RELOAD")) == 0 && !strings.Contains(line, " ON *.") {
			t.Errorf("%q counts as a global grant", line)
		}
	})
}
