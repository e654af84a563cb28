package health

import "strings"

// NeedsRebuild is in Standing.Left if a rewind cannot work.
const NeedsRebuild = "it needs a rebuild"

const rejoinsByItself = "wait, because kingbus is trying to rejoin it. If that fails, a finding says what to do"

func notRejoined(c *Case) Findings {
	f := Finding{Text: "kingbus does not rejoin it by itself: " + c.Left}
	if strings.Contains(c.Left, NeedsRebuild) {
		f.Command = c.rejoin()
		f.Next = "the command lists its errant transactions, and asks before it replaces any data"
	}
	return when(c.Left != "" && !c.Replicating, f)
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

const unseenRewindID = "unseen_rewind"

// UnseenRewind returns the finding that an operator must accept before kingbus rewinds a source that has vanished.
func UnseenRewind() Finding {
	return Finding{
		ID: unseenRewindID, Acceptable: true, Detail: "unseen crash",
		Text: "an automatic rewind after a power loss, a freeze or a cut network can remove confirmed commits of " +
			"clients that connect directly, because a shutdown that is killed leaves no sign",
		Next: "kingbus leaves such a server to an operator until this is accepted",
	}
}

func unseenRewind(c *Case) Findings { return when(c.Rewinds && c.Managed, UnseenRewind()) }
