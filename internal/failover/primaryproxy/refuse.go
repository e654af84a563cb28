package primaryproxy

import "net"

// Reason says why a new connection is not forwarded. The values are labels of a metric, and must not change.
type Reason string

// The reasons.
const (
	NoSource           Reason = "no_source"
	NoMajority         Reason = "no_majority"
	SourceUnreachable  Reason = "source_unreachable"
	ResponsesHeld      Reason = "responses_held"
	TooManyConnections Reason = "too_many_connections"
	TooManyLogins      Reason = "too_many_logins"
	NetworkNotAllowed  Reason = "network_not_allowed"
	Draining           Reason = "draining"
)

// Reasons returns all reasons.
func Reasons() []Reason {
	return []Reason{
		NoSource, NoMajority, SourceUnreachable, ResponsesHeld, TooManyConnections, TooManyLogins,
		NetworkNotAllowed, Draining,
	}
}

// refuse ends a connection that has got nothing from the source. It does not wait.
func (f *Forwarder) refuse(client *net.TCPConn, why Reason) {
	f.counts.refusal(why)
	f.log.Debug("refusing a connection of an application", "client", client.RemoteAddr(), "reason", why)
	_ = client.Close()
}
