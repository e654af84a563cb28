package primaryproxy

import (
	"net"

	"kingbus/internal/mysql/wire"
)

// Reason says why a new connection is not forwarded. The values are labels of a metric, and must not change.
type Reason string

// The reasons.
const (
	NoSource           Reason = "no_source"
	NoMajority         Reason = "no_majority"
	SourceUnreachable  Reason = "source_unreachable"
	SourceStarting     Reason = "source_starting"
	SourceUntrusted    Reason = "source_untrusted"
	SourceUnaccepted   Reason = "source_unaccepted"
	SourceFull         Reason = "source_full"
	NoLocalPort        Reason = "no_local_port"
	ResponsesHeld      Reason = "responses_held"
	TooManyConnections Reason = "too_many_connections"
	TooManyLogins      Reason = "too_many_logins"
	NetworkNotAllowed  Reason = "network_not_allowed"
	Draining           Reason = "draining"
)

// Reasons returns all reasons.
func Reasons() []Reason {
	return []Reason{
		NoSource, NoMajority, SourceUnreachable, SourceUntrusted, SourceUnaccepted, SourceFull, NoLocalPort,
		ResponsesHeld, TooManyConnections, TooManyLogins, NetworkNotAllowed, Draining, SourceStarting,
	}
}

// asError returns what the client gets instead of a greeting. There, an error has no SQLSTATE, so Connector/J
// derives one from the code. It tries the next host only for the class 08, which has 1040 and 1053.
func (r Reason) asError() *wire.Error {
	const status = "; `kingbus status` says why"
	code, text := wire.ErServerShutdown, string(r)
	switch r {
	case NoSource:
		text = "there is no source at the moment" + status
	case NoMajority:
		text = "this node has no contact with a majority of the nodes; try another node"
	case SourceUnreachable:
		text = "this node cannot reach the source" + status
	case SourceStarting:
		text = "the source has restarted, and does not accept writes yet" + status
	case SourceUntrusted:
		text = "the source has not shown its pinned key" + status
	case SourceUnaccepted:
		text = "the cluster has not accepted the server at the address of the source" + status
	case ResponsesHeld:
		text = "the source is down, or has commits that kingbus lacks" + status
	case Draining:
		text = "this node is stopping; try another node"
	case SourceFull:
		code, text = wire.ErConCount, "the source has too many connections; try again later"
	case NoLocalPort:
		code, text = wire.ErConCount, "this node has no free local port; try another node"
	case TooManyConnections:
		code, text = wire.ErConCount, "this node forwards too many connections; try another node"
	case TooManyLogins:
		code, text = wire.ErConCount, "too many clients of this node have not completed their logins; try another node"
	case NetworkNotAllowed:
		code, text = wire.ErHostNotPrivileged, "your address is not in primary-networks"
	}
	return wire.Errorf(code, "kingbus: %s", text)
}

// refuse ends a connection that has got nothing from the source, with an error that says why. It does not wait,
// because the socket's buffer is empty.
func (f *Forwarder) refuse(client *net.TCPConn, why Reason) {
	f.counts.refusal(why)
	f.log.Debug("refusing a connection of an application", "client", client.RemoteAddr(), "reason", why)
	refusal := why.asError()
	if why == NetworkNotAllowed { // behind NAT or a balancer, only the node knows the address
		from := addressOf(client.RemoteAddr()).Addr().String()
		refusal.Message += ": " + from
		if firstInMinute(&f.networkWarned) {
			f.log.Warn("refusing a client outside primary-networks", "client", from,
				"next_step", "if it is an application, add its network with `kingbus config set`")
		}
	}
	wire.Reject(client, refusal)
}
