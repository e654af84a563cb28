package health

import (
	"strings"
	"testing"
)

func outside(s *site)   { s.it.Outside = []string{"/far/d/t.ibd"} }
func encrypted(s *site) { s.it.Encrypted = []string{"d/t"} }

// ofDonor has the findings of a replica with each method.
var ofDonor = []struct {
	trait          func(*site)
	method         Backup
	copied, handed string
}{
	{func(*site) {}, Backup{Plain: true, NoTLS: true, Copying: true}, "", ""},
	{set("version=5.7.44 clone_valid_donor_list"), Backup{}, "no_backups", ""},
	{set("basedir=/rdsdbbin/mysql/"), Backup{}, "no_backups", ""},
	{maria, Backup{}, "", ""},
	{maria, Backup{Copying: true}, "backup_privileges", ""},
	{set("log_bin=OFF"), Backup{}, "", ""},
	{both(maria, set("log_bin=OFF")), Backup{}, "log_bin", ""},
	{set("gtid_mode=OFF"), Backup{}, "gtid_mode", ""},
	{column("Replicate_Do_DB", "d"), Backup{}, "replication_filter", ""},
	{set("clone_valid_donor_list"), Backup{}, "clone_plugin", ""},
	{myISAM, Backup{}, "not_innodb", ""},
	{both(maria, myISAM), Backup{}, "", ""},
	{set("innodb_data_file_path=/a/ibdata1:12M"), Backup{}, "system_tablespace", ""},
	{outside, Backup{}, "outside_tablespaces", "outside_tablespaces"},
	{fewGrants, Backup{}, "not_innodb? outside_tablespaces?", "outside_tablespaces?"},
	{func(s *site) { s.it.Libraries = map[string]string{"Columnstore": "c.so"} }, Backup{}, "external_engine", ""},
	{encrypted, Backup{}, "", ""},
	{encrypted, Backup{Plain: true}, "encrypted_data", "encrypted_data"},
	{encrypted, Backup{NoTLS: true}, "encrypted_data", ""},
	{both(maria, encrypted), Backup{}, "encrypted_data", ""},
	{both(both(maria, encrypted), set("file_key_management_filename=/k")), Backup{NoTLS: true}, "", ""},
}

// TestOfDonor: each method has its own conditions, and no acceptance lifts one. Other callers do not see them.
func TestOfDonor(t *testing.T) {
	for i, c := range ofDonor {
		s := newSite(true)
		c.trait(s)
		for _, f := range s.judge(t) {
			s.Accepted = append(s.Accepted, f.Acceptance())
			if f.Has(anyBackup) || f.ID == "outside_tablespaces" {
				t.Errorf("case %d: Judge returns %+v", i, f)
			}
		}
		for handed, want := range map[bool]string{false: c.copied, true: c.handed} {
			c.method.Handed = handed
			var ids []string
			for _, f := range OfDonor(s.Case, c.method) {
				if f.Unknown {
					f.ID += "?"
				} else if !f.Has(anyBackup) || f.Acceptable || f.Fix()+f.Next == "" {
					t.Errorf("case %d: %+v", i, f)
				}
				ids = append(ids, f.ID)
			}
			if got := strings.Join(ids, " "); got != want {
				t.Errorf("case %d, handed %v: got %q, want %q", i, handed, got, want)
			}
		}
	}
}
