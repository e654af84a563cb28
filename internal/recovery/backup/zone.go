package backup

import (
	"context"
	"fmt"
	"os"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
)

// The binlog calls the time zone of any machine SYSTEM. So a backup records its instance.ZoneOffsets.

// otherZone says why the zone here may not be that of a backup, or returns "". named means that the operator has
// set it for this command.
func otherZone(m backups.Manifest, here *time.Location, named bool) string {
	have := instance.ZoneOffsets(m.Began.Year(), here)
	switch {
	case m.TimeZone == have, m.TimeZone == "" && named:
		return ""
	case m.TimeZone == "":
		return "The backup does not record that zone, and TZ names no known zone"
	}
	return fmt.Sprintf("The backed-up server has the offsets %.20q in January and July, and this machine has %q",
		m.TimeZone, have)
}

// zoneNamed reports whether TZ names a zone. Go and the C library both take an unknown name for UTC.
func zoneNamed(tz string, here *time.Location) bool {
	return tz == "UTC" || tz != "" && here.String() != "UTC"
}

// checkZone refuses a replay that could store wrong times. It needs no server.
func checkZone(ctx context.Context, m backups.Manifest, to restore.Goal, show Progress) error {
	why := otherZone(m, time.Local, zoneNamed(os.Getenv("TZ"), time.Local))
	if why == "" {
		return nil
	}
	return refuseZone(ctx, m, to, show, why+". Run the command with the zone of the source, like TZ=Europe/Berlin or "+
		"TZ=UTC")
}

// checkServerZone completes checkZone if the server has another zone than this process. kingbus has all zones
// built in, but the server takes UTC for one that is not installed.
func checkServerZone(ctx context.Context, s *scratch.Server, m backups.Manifest, to restore.Goal, show Progress) error {
	var have string
	err := s.On(ctx, func(c mysqlctl.Conn) (err error) {
		have, err = instance.ReadZone(ctx, c)
		return err
	})
	here := instance.ZoneOffsets(time.Now().UTC().Year(), time.Local)
	if err != nil || have == here || have == m.TimeZone {
		return err
	}
	why := fmt.Sprintf("The scratch server has the offsets %q in January and July instead of %q. "+
		"Install the package tzdata, and name the zone of the source like TZ=Europe/Berlin", have, here)
	return refuseZone(ctx, m, to, show, why)
}

// refuseZone returns an error that ends with why, if a transaction of the replay uses the zone.
func refuseZone(ctx context.Context, m backups.Manifest, to restore.Goal, show Progress, why string) error {
	show("searching for statements that use the time zone", "", 0, 0)
	first, err := to.UsesSystemZone(ctx, m.GTIDs)
	if err != nil || first.IsZero() {
		return err
	}
	return fmt.Errorf("the replay could store wrong times, because %s uses the time zone of the source's machine. %s",
		first, why)
}

// doubtZone names the indexes that a replay of rows may have filled in another zone than that of the source.
func doubtZone(ctx context.Context, r *Restored) error {
	return r.On(ctx, func(c mysqlctl.Conn) error {
		m := r.Plan.manifest
		session, err := instance.Row(ctx, c, "SELECT @@GLOBAL.time_zone AS zone")
		if err != nil || session["zone"] != "SYSTEM" {
			return err
		}
		have, err := instance.ReadZone(ctx, c)
		if err != nil || have == m.TimeZone || m.TimeZone == "" && zoneNamed(os.Getenv("TZ"), time.Local) {
			return err
		}
		tables, err := schema.ZonedIndexes(ctx, c)
		for _, table := range tables {
			r.Doubts.Add("zone", fmt.Sprintf("an index of %s may miss rows, because it depends on the time zone, and "+
				"this machine may have another zone than the source. Drop the index, and add it in "+
				"the zone of the source with a second statement, or restore again with that zone in TZ", table))
		}
		return err
	})
}

// commonZone returns the zone of the servers that have shown theirs. It returns "" and a warning if they differ,
// because each of them can be the source.
func commonZone(servers []*donor) (zone, warning string) {
	first := ""
	for _, d := range servers {
		switch {
		case d.zone == "" || d.zone == zone:
		case zone == "":
			first, zone = d.Name, d.zone
		default:
			return "", fmt.Sprintf("%s and %s have different time zones (%s and %s in January and July). So a replica "+
				"can store other times than its source, and a restore may demand TZ. Give all machines the same zone",
				first, d.Name, zone, d.zone)
		}
	}
	return zone, ""
}
