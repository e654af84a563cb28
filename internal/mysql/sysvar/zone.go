package sysvar

import "strings"

// StandardZone returns a value of system_time_zone as it is outside daylight saving time. A server can keep the
// abbreviation from its start, so two servers in one zone can have CET and CEST, or EST and EDT.
func StandardZone(name string) string {
	switch name {
	case "BST":
		return "GMT"
	case "WEST", "CEST", "MEST", "EEST":
		return name[:2] + "T"
	}
	if region, summer := strings.CutSuffix(name, "DT"); summer {
		return region + "ST"
	}
	return name
}
