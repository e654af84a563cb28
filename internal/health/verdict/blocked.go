package verdict

// UnblockNext returns the next step for a node that a server blocks.
func UnblockNext(server string, f Facts) string {
	return "run `" + f.Unblock + "` on " + server + ". `kingbus server prepare SOURCE` raises max_connect_errors, " +
		"which prevents this"
}

// withBlockedPorts corrects a summary for the applications that connect through a node which the source blocks.
// Another cause of blocked writes concerns all applications, so it stays.
func withBlockedPorts(out Summary, f Facts, s Situation) Summary {
	if len(s.BlockedPorts) == 0 || out.Writes.Code == WritesBlocked {
		return out
	}
	nodes := list(s.BlockedPorts)
	text := "the source refuses new connections from " + nodes + ", after too many interrupted logins (error 1129)"
	if out.Writes.Code != WritesFree {
		text += ". Also, " + out.Writes.Text
	}
	out.Headline = "applications cannot connect through " + nodes
	out.Writes = Writes{Code: WritesBlocked, Text: text, Next: UnblockNext("the source", f)}
	return out
}
