package health

import (
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// A replica that follows by file and position can have data without their GTIDs, for example from a dump.
// With auto-position, it would apply these transactions again. So a missing GTID counts as lag only if
// there is evidence that it comes after the position.

// The codes of a replica that must not get auto-position. UnprovenGTIDs can end when it catches up.
const (
	GTIDHoles     = "gtid_holes"
	UnprovenGTIDs = "gtids_unproven"
)

// Mark is a point in a binlog.
type Mark struct {
	// UUID is that of the server that writes the binlog.
	UUID string
	// Executed has only transactions before End. End may be zero.
	Executed gtid.Set
	End      binlog.Position
}

// OfPosition returns why a server must not continue by its GTIDs. It needs Role, GTIDs and Channels.
func OfPosition(st instance.State, at Mark) Findings {
	// A replica of another replica has the holes of that one, also with auto-position.
	chained := st.Channel.Foreign() && !strings.EqualFold(st.Channel["Source_UUID"], at.UUID)
	switch {
	case st.MariaDB():
		return ofMariaPosition(st)
	case st.Off("gtid_mode"), st.Channel != nil && st.Channel["Auto_Position"] != "0" && !chained:
		return nil
	}
	holes, unproven := missingGTIDs(st, at)
	if !holes.IsEmpty() {
		return Findings{{
			ID: GTIDHoles, Goals: []Goal{Failover},
			Text: "its gtid_executed lacks " + holes.Line() + ", although it is past these transactions. With " +
				"auto-position, it would apply them again",
			SQL:  []string{"SET GLOBAL gtid_purged = " + instance.Literal("+"+holes.Line())},
			Next: "run that only if it has their data, for example from a dump. Otherwise, copy the data to it again",
		}}
	}
	return when(!unproven.IsEmpty(), Finding{
		ID: UnprovenGTIDs, Goals: []Goal{Failover},
		Text: "it replicates by position, and may have the data of " + unproven.Line() + " without these GTIDs",
		Next: "let it catch up, and run `kingbus server prepare`. If it certainly lacks these transactions, " +
			"give its channel SOURCE_AUTO_POSITION = 1",
	})
}

// missingGTIDs returns the missing GTIDs that come before the position of a MySQL, and those that may. It
// compares what the receiver has, so the lag or the delay of the applier does not matter.
func missingGTIDs(st instance.State, at Mark) (holes, unproven gtid.Set) {
	retrieved, _ := gtid.ParseSet(st.Channel["Retrieved_Gtid_Set"]) // without it, less is proven
	lacks := at.Executed.Subtract(st.Executed).Subtract(retrieved)
	offset, _ := strconv.ParseUint(st.Channel["Read_Source_Log_Pos"], 10, 64)
	read := binlog.Position{File: st.Channel["Source_Log_File"], Pos: offset}
	if at.End.File != "" && strings.EqualFold(st.Channel["Source_UUID"], at.UUID) && !at.End.After(read) {
		return lacks, unproven
	}
	byPosition := st.Channel["Auto_Position"] == "0"
	for _, sid := range lacks.SIDs() {
		all, passed := lacks.From(lacks.First(sid)), retrieved.Last(sid)
		if !byPosition { // later gaps can be those of a parallel applier
			passed = st.Executed.First(sid)
		}
		newSource := !retrieved.IsEmpty() && strings.EqualFold(sid.UUID.String(), at.UUID) &&
			lacks.First(sid).GNO > st.Executed.Last(sid).GNO
		switch {
		case passed.Valid():
			holes.AddSet(all.Subtract(all.From(passed)))
		case byPosition && !newSource:
			unproven.AddSet(all)
		}
	}
	return holes, unproven
}

// ofMariaPosition is OfPosition for a MariaDB. Its receiver sets gtid_slave_pos to its own position when it
// connects. So the value is wrong before that, and afterwards until an applier with a backlog commits.
func ofMariaPosition(st instance.State) Findings {
	ch := st.Channel
	file, offset := ch["Relay_Source_Log_File"], ch["Exec_Source_Log_Pos"]
	backlog := (file != ch["Source_Log_File"] || offset != ch["Read_Source_Log_Pos"]) &&
		ch["Seconds_Behind_Source"] != "0"
	logged := !st.Applied.IsEmpty() && gtid.Progress{Logged: st.Executed}.HasPosition(st.Applied)
	doubtful := !logged && (ch["Source_Server_Id"] == "0" || backlog)
	return when(ch["Using_Gtid"] == "No" && file != "" && doubtful, Finding{
		ID: UnprovenGTIDs, Goals: []Goal{Failover},
		Text: "it replicates by position, and its gtid_slave_pos may not describe its data",
		Next: "let it replicate, and run `kingbus server prepare`. Or set gtid_slave_pos to the source's " +
			"BINLOG_GTID_POS of its Exec_Master_Log_Pos, and run CHANGE MASTER TO MASTER_USE_GTID = slave_pos",
	})
}

// position returns the test for one of the codes of OfPosition.
func position(id string) func(*Case) Findings {
	return func(c *Case) Findings {
		at := c.Mark
		if at.UUID == "" {
			at = Mark{UUID: c.Source.UUID, Executed: c.Stored.Subtract(c.Imported)}
		}
		if found := OfPosition(c.State, at); found.Contains(id) && c.OutsideHistory == "" {
			return found
		}
		return nil
	}
}
