package verdict

// withShutOut corrects a summary for accounts that cannot log in to the source. It counts as an outage only if an
// application has used such an account at the former source.
func withShutOut(out Summary, f Facts) Summary {
	switch {
	case out.Writes.Code != WritesFree:
	case f.ShutOut != "":
		out.Headline = "some applications cannot write to the source"
		out.Writes = Writes{Code: WritesBlocked, Text: f.ShutOut, Next: repairAccount}
	case f.LeftBehind != "":
		out.Writes.Text += ". But at the source, " + f.LeftBehind
	}
	if out.Writes.Code == WritesFree && f.Certificate != "" { // kingbus cannot see whether applications verify
		out.Headline += ", unless they rely on certificates"
		out.Writes.Text += ". But at the source, " + f.Certificate
		out.Writes.Next = "`kingbus check --goal failover` says how to repair the certificate, or to accept that"
	}
	return out
}

const repairAccount = "`kingbus check --goal failover` says how to repair the account, or to accept that"
