package instance

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// A server shows only an abbreviation for the time zone of its machine. That changes with summer time, and CST is both
// in China and in Chicago. So a zone is described by its offsets in January and July, like +01:00/+02:00.

func seasons(year int) [2]time.Time {
	january := time.Date(year, time.January, 15, 0, 0, 0, 0, time.UTC)
	return [2]time.Time{january, january.AddDate(0, 6, 0)}
}

// ZoneOffsets describes a zone in a year.
func ZoneOffsets(year int, zone *time.Location) string {
	at := seasons(year)
	return offsets(at[0].In(zone), at[1].In(zone))
}

func offsets(january, july time.Time) string {
	return january.Format("-07:00") + "/" + july.Format("-07:00")
}

// ReadZone returns the ZoneOffsets of a server's machine in this year, or "" if the server does not tell.
func ReadZone(ctx context.Context, c Querier) (string, error) {
	const offset = "TIMESTAMPDIFF(SECOND, '%[1]s', CONVERT_TZ('%[1]s', '+00:00', 'SYSTEM'))"
	at := seasons(time.Now().UTC().Year())
	row, err := Row(ctx, c, "SELECT "+fmt.Sprintf(offset, at[0].Format(time.DateTime))+" AS january, "+
		fmt.Sprintf(offset, at[1].Format(time.DateTime))+" AS july")
	if err != nil || row == nil {
		return "", err
	}
	for i, month := range []string{"january", "july"} {
		seconds, err := strconv.Atoi(row[month])
		if err != nil {
			return "", fmt.Errorf("read its time zone: %w", err)
		}
		at[i] = at[i].In(time.FixedZone("", seconds))
	}
	return offsets(at[0], at[1]), nil
}

func (s *State) readZone(ctx context.Context, c Conn) (err error) {
	s.MachineZone, err = ReadZone(ctx, c)
	return err
}

// LacksZone reports whether a server is known to refuse a value of time_zone. It waits a second for a lock.
func LacksZone(ctx context.Context, c Conn, name string) (bool, error) {
	row, err := Row(ctx, c, briefly(c, "CONVERT_TZ(NOW(), '+00:00', "+Literal(name)+") IS NULL AS lacks_zone"))
	return row["lacks_zone"] == "1", err
}
