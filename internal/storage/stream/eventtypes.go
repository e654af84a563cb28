package stream

import "kingbus/internal/mysql/binlog"

// eventTypes lists the event types that a cluster may store, by cluster format. The leader proposes
// no other types, so a release never finds an unknown event in the log. docs/format/entry.md has
// the same table.
//
// The tracker accepts unknown events of MariaDB within a transaction.
//
// To add a type, raise formats.Newest and add a line here for the new format.
var eventTypes = []binlog.Types{
	12: {MySQL: binlog.TypeGTIDTagged, MariaDB: 255},
	13: {MySQL: binlog.TypeGTIDTagged, MariaDB: 255},
}

// typesOf returns the event types of a cluster format. 0 stands for the newest format that this
// node supports.
func (c *Config) typesOf(format uint16) binlog.Types {
	if format == 0 {
		format = c.Cluster.Peering.MaxFormat
	}
	if newest := uint16(len(c.eventTypes) - 1); format == 0 || format > newest {
		format = newest
	}
	return c.eventTypes[format]
}
