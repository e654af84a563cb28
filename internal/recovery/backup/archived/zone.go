package archived

import (
	"context"
	"fmt"
	"os"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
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

// ZoneNamed reports whether TZ names a zone. Go and the C library both take an unknown name for UTC.
func ZoneNamed(tz string, here *time.Location) bool {
	return tz == "UTC" || tz != "" && here.String() != "UTC"
}

// CheckZone refuses a replay that could store wrong times. It needs no server.
func CheckZone(ctx context.Context, m backups.Manifest, to restore.Goal, show scratch.Progress) error {
	why := otherZone(m, time.Local, ZoneNamed(os.Getenv("TZ"), time.Local))
	if why == "" {
		return nil
	}
	return refuseZone(ctx, m, to, show, why+". Run the command with the zone of the source, like TZ=Europe/Berlin or "+
		"TZ=UTC")
}

// CheckServerZone completes CheckZone if the server has another zone than this process. kingbus has all zones
// built in, but the server takes UTC for one that is not installed.
func CheckServerZone(
	ctx context.Context, s *scratch.Server, m backups.Manifest, to restore.Goal, show scratch.Progress,
) error {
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
func refuseZone(ctx context.Context, m backups.Manifest, to restore.Goal, show scratch.Progress, why string) error {
	show("searching for statements that use the time zone", "", 0, 0)
	first, err := to.UsesSystemZone(ctx, m.GTIDs)
	if err != nil || first.IsZero() {
		return err
	}
	return fmt.Errorf("the replay could store wrong times, because %s uses the time zone of the source's machine. %s",
		first, why)
}
