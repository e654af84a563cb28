package health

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
