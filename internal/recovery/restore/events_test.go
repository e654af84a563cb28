package restore

import (
	"fmt"
	"testing"

	"kingbus/internal/storage/scan"
)

func TestFollowEvents(t *testing.T) {
	const every = " ON SCHEDULE EVERY 1 DAY "
	for text, want := range map[string]string{
		"CREATE DEFINER=`event`@`%` EVENT n" + every + "DO ALTER EVENT a DISABLE": "`d`.`a`:false `d`.`n`:true",
		"/*!50106 CREATE*/ /*!50106 EVENT `N`" + every + "DISABLE DO DO 1 */":     "`d`.`a`:false `d`.`n`:false",
		"CREATE EVENT IF NOT EXISTS a" + every + "DO DO 1":                        "`d`.`a`:false",
		"CREATE OR REPLACE EVENT a" + every + "COMMENT 'DISABLE' DO DO 1":         "`d`.`a`:true",
		"ALTER DEFINER = CURRENT_USER() EVENT d.A ENABLE":                         "`d`.`a`:true",
		"ALTER EVENT a RENAME TO e.b":                                             "`e`.`b`:false",
		"ALTER EVENT unknown" + every:                                             "`d`.`a`:false",
		"CREATE DEFINER=`u`@`%` PROCEDURE p() BEGIN ALTER EVENT a ENABLE; END":    "`d`.`a`:false",
		"DROP EVENT IF EXISTS a":                                                  "",
		"DROP DATABASE d":                                                         "",
	} {
		events := Events{"`d`.`a`": false}
		events.follow(&scan.Statement{Schema: "d", Text: text})
		if got := fmt.Sprint(events); got != "map["+want+"]" {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
