package instance

// StartChannel returns the statement that starts a replication channel.
func (s State) StartChannel(name string) string {
	replica, channel := s.channelWords(name)
	return "START " + replica + channel
}

// RemoveChannel returns the statements that remove a replication channel, and no other one.
func (s State) RemoveChannel(name string) []string {
	replica, channel := s.channelWords(name)
	return []string{"STOP " + replica + channel, "RESET " + replica + " ALL" + channel}
}

// channelWords returns the words after the verb of a statement about a channel, and those at its end.
func (s State) channelWords(name string) (replica, channel string) {
	channel = " FOR CHANNEL " + Literal(name) // without it, MySQL means all channels
	switch v := s.Release(); {
	case s.MariaDB() && name != "":
		return "SLAVE " + Literal(name), ""
	case v.MySQLAtLeast(8, 0, 22):
		return "REPLICA", channel
	case v.MySQLAtLeast(5, 7, 6):
		return "SLAVE", channel
	}
	return "SLAVE", ""
}

// Restart returns the statement that starts the running threads after a stop, or "".
func (t *Threads) Restart() string {
	switch {
	case t == nil || !t.Receiving && !t.Applying:
		return ""
	case !t.Applying:
		return "START REPLICA IO_THREAD"
	case !t.Receiving:
		return "START REPLICA SQL_THREAD"
	}
	return "START REPLICA"
}
