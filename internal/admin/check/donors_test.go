package check

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/instancetest"
)

func TestDonors(t *testing.T) {
	type change func(*instancetest.Server)
	var (
		sound     change = func(*instancetest.Server) {}
		myISAM    change = func(s *instancetest.Server) { s.Uncloned = []string{"d.t"} }
		outside   change = func(s *instancetest.Server) { s.Outside = []string{"/far/t.ibd"} }
		encrypted change = func(s *instancetest.Server) { s.Encrypted = []string{"d/t"} }
		noClone   change = func(s *instancetest.Server) { s.Set("clone_valid_donor_list") }
		fewGrants change = func(s *instancetest.Server) { s.Grants = instance.FollowGrants }
		down      change
	)
	const yes, no = "yes yes yes yes | |", "yes yes no yes | "
	for name, c := range map[string]struct {
		source, replica change
		method, donor   string // "" without backups
		want            string
	}{
		"sound servers":            {sound, sound, "clone", "db2", yes},
		"a MyISAM table":           {myISAM, myISAM, "clone", "db2", no + "not_innodb |"},
		"and another donor":        {myISAM, down, "clone", "db9", no + "not_innodb |"},
		"and a handed copy":        {myISAM, myISAM, backups.Handed, "copy", yes},
		"and no backups":           {myISAM, myISAM, "", "", yes + " not_innodb"},
		"only at the source":       {myISAM, sound, "clone", "db2", yes},
		"only at a replica":        {sound, myISAM, "clone", "db2", yes},
		"a tablespace":             {outside, outside, backups.Handed, "copy", no + "outside_tablespaces |"},
		"keys in a plain archive":  {encrypted, encrypted, "clone", "db2", no + "encrypted_data |"},
		"no plugin":                {noClone, noClone, "clone", "db2:3306", no + "clone_plugin |"},
		"a donor that is unknown":  {noClone, noClone, "clone", "db9", yes + " clone_plugin"},
		"a donor that is down":     {noClone, down, "clone", "db2", yes + " clone_plugin"},
		"few grants":               {fewGrants, fewGrants, "clone", "db2", yes + " not_innodb outside_tablespaces"},
		"few grants, and no usage": {fewGrants, fewGrants, "", "", yes},
	} {
		read := func(s *Server, trait change) {
			if trait == nil {
				s.Error = "it is down"
				return
			}
			fake := instancetest.MySQL(s.Name)
			trait(fake)
			var err error
			if s.State, err = instance.Read(
				t.Context(),
				fake,
				health.Parts|instance.Tables|instance.Files,
			); err != nil {
				t.Fatal(err)
			}
		}
		got := briefAfter(func(cl *Cluster) {
			cl.Servers.Replicas = append(cl.Servers.Replicas, Server{Name: "db3"}) // for a failover
			read(&cl.Servers.Source, c.source)
			read(&cl.Servers.Replicas[0], c.replica)
			read(&cl.Servers.Replicas[1], c.source)
			cl.Archive.Backups = &backups.Summary{Method: c.method, Donor: c.donor}
			if c.method != "" {
				cl.Archive.Backups.Count, cl.Archive.Backups.Ranges = 1, []backups.Range{{From: time.Unix(1, 0)}}
			}
		})
		if got = strings.Replace(got, " not_inspected", "", 1); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
