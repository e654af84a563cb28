package health

// Comeback is what rewinds and the automatic rejoin mean for a managed server.
type Comeback struct {
	// Left is why kingbus does not rejoin this former source by itself, or "".
	Left string
	// Rewinding describes an unfinished rewind and the way on, or is "".
	Rewinding string
	// Removed says that it has transactions which a rewind has removed from another server, or is "".
	Removed string
}

func rewinding(c *Case) Findings { return when(c.Rewinding != "", Finding{Text: c.Rewinding}) }

func rewoundGTIDs(c *Case) Findings {
	return when(c.Removed != "", Finding{Text: "it needs a new copy of the data. " + c.Removed, Command: c.rejoin()})
}

func notRejoined(c *Case) Findings {
	return when(c.Left != "" && !c.Replicating, Finding{Text: "kingbus does not rejoin it by itself: " + c.Left})
}

const mariaRewindID = "mariadb_rewind"

// MariaRewind returns the finding that an operator must accept before kingbus rewinds a MariaDB by itself.
func MariaRewind() Finding {
	return Finding{
		ID: mariaRewindID, Acceptable: true, Detail: "mariadb_stop, mariadb_cancel",
		Text: "an automatic rewind can remove commits that MariaDB has confirmed at KILL QUERY or at a normal stop",
		Next: "kingbus rewinds no MariaDB by itself until this is accepted",
	}
}

func mariaRewind(c *Case) Findings { return when(c.Rewinds && c.Managed && c.MariaDB(), MariaRewind()) }
