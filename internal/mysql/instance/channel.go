package instance

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
)

// Channel is a row of SHOW REPLICA STATUS, with the column names of MySQL 8.4. Last_SQL_Error can contain
// rows: see Threads.
type Channel map[string]string

// modernWords gives the columns of other servers their names of MySQL 8.4.
var modernWords = strings.NewReplacer("Master", "Source", "Slave", "Replica", "Connection_name", "Channel_Name")

func (s *State) readChannels(ctx context.Context, c Conn) error {
	show := "SHOW REPLICA STATUS"
	switch v := s.Release(); {
	case s.Knows(Role) && !v.AtLeast(8, 0, 22) && !s.Manageable():
		show = "SHOW SLAVE STATUS"
	case c.MariaDB():
		show = "SHOW ALL SLAVES STATUS"
	}
	rows, err := Rows(ctx, c, show)
	s.Channel, s.Others = nil, nil
	for _, row := range rows {
		channel := Channel{}
		for name, value := range row {
			channel[modernWords.Replace(name)] = value
		}
		if channel.Name() == "" {
			s.Channel = channel
		} else {
			s.Others = append(s.Others, channel)
		}
	}
	t := s.Channel.Threads()
	s.Replicating = t != nil && t.Receiving && t.Applying
	return err
}

// Name is "" for the default channel.
func (c Channel) Name() string { return c["Channel_Name"] }

// TrialChannel is the name of the channel on which a replica of another server first connects to kingbus.
const TrialChannel = "kingbus_trial"

// IsTrial reports whether the channel is TrialChannel.
func (c Channel) IsTrial() bool { return c.Name() == TrialChannel }

// Foreign reports whether there is a channel, and kingbus has not set it up.
func (c Channel) Foreign() bool {
	return c["Source_User"] != "" && !strings.HasPrefix(c["Source_User"], "kingbus-")
}

// Own reports whether kingbus has set the channel up.
func (c Channel) Own() bool { return c["Source_User"] != "" && !c.Foreign() }

// Connected reports whether the receiver has a connection.
func (c Channel) Connected() bool { return c["Replica_IO_Running"] == "Yes" }

// Denied reports whether the source has refused the last login of the receiver.
func (c Channel) Denied() bool { return c["Last_IO_Errno"] == "1045" }

// Stopped reports whether both threads are stopped, and not by an error of the applier.
func (c Channel) Stopped() bool {
	t := c.Threads()
	return t != nil && !t.Receiving && !t.Applying && t.ApplierError == ""
}

// ReadPosition returns how far the receiver has read. It moves with each event, also within a transaction.
func (c Channel) ReadPosition() string { return c["Source_Log_File"] + ":" + c["Read_Source_Log_Pos"] }

// relayLogErrors are those of an applier that cannot read an event (1594 at MariaDB, 13121), or cannot open a file
// (13117, which also has rarer causes).
var relayLogErrors = []string{"1594", "13117", "13121"}

// RelayLogUnreadable reports whether the applier does not run because of its relay log. A server does not sync that
// log at each event, so a power loss can tear or remove its files.
func (c Channel) RelayLogUnreadable() bool {
	return c.RelayLogUnopened() ||
		c["Replica_SQL_Running"] == "No" && slices.Contains(relayLogErrors, c["Last_SQL_Errno"])
}

// RelayLogUnopened reports whether the server could not open the relay log at its start. It may show no error, but
// an open log is never empty. Until a reset, it refuses to start or change the channel, with error 1872 or 1201.
func (c Channel) RelayLogUnopened() bool {
	return c["Replica_SQL_Running"] == "No" && c["Replica_IO_Running"] == "No" && c["Relay_Log_Space"] == "0"
}

// DelayLost reports whether the server has also lost the applier's position, with which it stores the delay.
func (c Channel) DelayLost() bool { return c.RelayLogUnopened() && c["Relay_Log_File"] == "" }

// Unlimited reports whether the channel was started without UNTIL.
func (c Channel) Unlimited() bool {
	return c["Until_Condition"] == "" || c["Until_Condition"] == "None"
}

// Unreceived returns which of the transactions in set the server has neither applied nor in its relay log.
func (s State) Unreceived(set gtid.Set) (gtid.Set, error) {
	if !s.MariaDB() {
		received, err := gtid.ParseSet(s.Channel["Retrieved_Gtid_Set"])
		return s.Lacks(set).Subtract(received), err
	}
	received, err := gtid.ParsePosition(s.Channel["Gtid_IO_Pos"])
	later := gtid.Progress{Logged: s.Executed, Applied: received} // when it has applied its relay log
	return s.Lacks(set).Intersect(later.Lacks(set)), err
}

// Filters returns the replication filters, except the ignored server ids.
func (c Channel) Filters() (out []string) {
	for name, value := range c {
		if strings.HasPrefix(name, "Replicate_") && !strings.HasPrefix(name, "Replicate_Ignore_Server") && value != "" {
			out = append(out, name+" = "+value)
		}
	}
	slices.Sort(out)
	return out
}

// Delay returns the configured delay.
func (c Channel) Delay() time.Duration { return seconds(c["SQL_Delay"]) }

// Lag returns how far the applier is behind, beyond its Delay. It is 0 if the server does not know that.
func (c Channel) Lag() time.Duration { return max(0, seconds(c["Seconds_Behind_Source"])-c.Delay()) }

// seconds returns 0 for a text that is no number.
func seconds(text string) time.Duration {
	n, _ := strconv.ParseUint(text, 10, 32)
	return time.Duration(n) * time.Second
}

// Processes returns the table with the connections of a server that kingbus can manage.
func Processes(c Conn) string {
	if c.MariaDB() {
		return "information_schema.processlist"
	}
	return "performance_schema.processlist"
}

// erUnknownTable is the error for a missing table of information_schema.
const erUnknownTable = 1109

func (s *State) readApplier(ctx context.Context, c Conn) error {
	if err := s.readUnacknowledged(ctx, c); err != nil || s.Channel.Lag() == 0 || !s.Manageable() {
		return err
	}
	rows, err := processRows(ctx, c, "state AS waits",
		"state LIKE 'Waiting for % lock' AND user = 'system user' LIMIT 1")
	s.ApplierLock = ""
	for _, v := range rows {
		s.ApplierLock = strings.TrimPrefix(v["waits"], "Waiting for ")
	}
	return err
}

// readUnacknowledged asks only a replica with semi-sync. Its status is OFF after a timeout, and then nothing waits.
func (s *State) readUnacknowledged(ctx context.Context, c Conn) error {
	s.Unacknowledged = false
	if !s.SemiSync || s.Channel == nil || s.MariaDB() {
		return nil
	}
	status, err := Show(ctx, c, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_%'")
	clients, _ := strconv.Atoi(status[s.SemiSyncVariable("clients")])
	wanted, _ := strconv.Atoi(s.Variables[s.SemiSyncVariable("wait_for_replica_count")])
	s.Unacknowledged = IsOn(status[s.SemiSyncVariable("status")]) && clients < max(wanted, 1)
	return err
}
