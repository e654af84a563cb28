package semisync

import (
	"regexp"
	"strings"
	"testing"
)

// TestRisks starts with a source that can lose nothing, and changes one setting at a time.
func TestRisks(t *testing.T) {
	safe := func() (*offer, map[string]string) {
		return &offer{name: "source", enabled: true, on: true, wanted: 1, clients: 1}, map[string]string{
			"rpl_semi_sync_source_timeout": "4294967295", "rpl_semi_sync_source_wait_point": "AFTER_SYNC",
			"rpl_semi_sync_source_wait_no_replica": "ON", "sync_binlog": "1", "innodb_flush_log_at_trx_commit": "1",
		}
	}
	o, has := safe()
	if all, _ := o.risks(has); all != nil {
		t.Errorf("a safe source: %q", all)
	}
	set := func(variable, value string) func(*offer, map[string]string) {
		return func(_ *offer, has map[string]string) { has[variable] = value }
	}
	for want, change := range map[string]func(*offer, map[string]string){
		"is off at the source": func(o *offer, _ map[string]string) { o.enabled = false },
		"has stopped waiting":  func(o *offer, _ map[string]string) { o.on = false },
		"for only 10s":         set("rpl_semi_sync_source_timeout", "10000"),
		"while kingbus is not": set("rpl_semi_sync_source_wait_no_replica", "OFF"),
		"other sessions see":   set("rpl_semi_sync_source_wait_point", "AFTER_COMMIT"),
		"another semi-sync":    func(o *offer, _ map[string]string) { o.others = 1 },
		"without a binlog":     set("binlog_error_action", "IGNORE_ERROR"),
		"(sync_binlog = 0)":    set("sync_binlog", "0"),
		"_at_trx_commit = 2)":  set("innodb_flush_log_at_trx_commit", "2"),
	} {
		o, has := safe()
		change(o, has)
		got, bypasses := o.risks(has)
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%q: got %q", want, got)
		}
		harmless := regexp.MustCompile(`wait_point|_action|sync_binlog|flush_log`).MatchString(strings.Join(got, ""))
		if harmless != (bypasses == nil) {
			t.Errorf("%q has the bypasses %q", got, bypasses)
		}
	}
}
