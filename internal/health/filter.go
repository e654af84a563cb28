package health

import (
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
)

// The codes for a replica that has a replication filter, and for one that has had one.
const (
	ReplicationFilter = "replication_filter"
	RemovedFilter     = "removed_filter"
)

// Filtered identifies the mark of a server that has had a replication filter.
type Filtered struct{ ID, Filter string }

// FilterOf returns the settings with which a channel leaves out transactions or rows of a source, or "".
func FilterOf(channel instance.Channel, source instance.State) string {
	const column = "Replicate_Ignore_Server_Ids"
	filters, ignored := channel.Filters(), channel[column]
	if ignored != "" && slices.Contains(strings.Split(ignored, ", "), source.Variables["server_id"]) {
		filters = append(filters, column+" = "+ignored)
	}
	return strings.Join(filters, ", ")
}

// filter returns the filter that the server has now. The donor of a backup is judged without its source.
func (c *Case) filter() string {
	if c.Source == nil || c.Backup != nil {
		return FilterOf(c.Channel, instance.State{})
	}
	return FilterOf(c.Channel, *c.Source)
}

// keepRows is the advice while the source is down. A rebuild is impossible then.
const keepRows = "to keep all rows, start the source again. If it is lost for good, restore a backup to this " +
	"server: see docs/failover.md#a-replica-with-a-filter"

// replicationFilter begins with the priority, because a cluster with an older data format forgets a removed filter.
func replicationFilter(c *Case) Findings {
	f := Finding{Text: "it has a replication filter, " + c.filter()}
	switch {
	case c.Backup != nil:
		f.Next = "it lacks data, so copy another server"
	case c.Final:
		f.Next = keepRows + ". Removing the filter brings no row back"
	case !c.Managed:
		f.Next = c.exclude() + ". To make it a candidate after that, remove the filter, and copy the data again"
	default:
		f.Next = c.exclude() + ". To make it a candidate after that, remove the filter, " + c.replaceData() +
			", and only then raise its priority"
	}
	return when(c.filter() != "", f)
}

func removedFilter(c *Case) Findings {
	f := Finding{
		ID: RemovedFilter, Server: c.Name, Detail: c.Filtered.ID,
		Text: "it has had a replication filter, " + c.Filtered.Filter + ", so it may lack rows whose GTIDs it has",
	}
	switch {
	case c.Backup != nil:
		f.Next = "see `kingbus check`"
		return when(f.Detail != "", f)
	case c.Source == nil:
		f.Next = "it is the source now, so copy the missing rows to it before you rebuild another server"
	case c.Final:
		f.Next = keepRows
	default:
		f.Next = c.replaceData()
	}
	f.Next += ". If it has all rows, because you have replaced or compared its data, run `" + f.AcceptCommand() + "`"
	return when(f.Detail != "" && c.filter() == "", f)
}
