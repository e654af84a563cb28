package roster

import (
	"fmt"
	"strings"
	"time"
)

// Stopping is the last stop that a server has announced. It names a process, so it needs no removal, and it does
// not depend on the clocks of the nodes.
type Stopping struct {
	// Started is mysqlctl.Conn.StartTime. It is 0 if there was no announcement.
	Started int64 `json:"started"`
	// Until is the uptime from which the stop counts as called off.
	Until time.Duration `json:"until"`
}

// Handover is how the stop of a server was prepared.
type Handover struct {
	Server string `json:"server"`
	// To is the server that has replaced it as the source, if any.
	To string `json:"to,omitempty"`
	// SessionsEnded means that the server may still be the source, and refuses applications until it restarts.
	SessionsEnded bool `json:"sessions_ended"`
	// CutOff means that a switchover has failed, and that the sessions of applications were ended for a second one.
	CutOff bool `json:"cut_off,omitempty"`
	// Statements counts the statements through the ports that have got no response because of the stop.
	Statements int `json:"statements,omitempty"`
	// Reason is why there was no switchover, or what remains to be done after it.
	Reason string `json:"reason,omitempty"`
}

// Text describes the handover in one line.
func (h Handover) Text() string {
	text := h.Server + " can stop without a switchover"
	if h.SessionsEnded {
		text = h.Server + " has not handed over, so the sessions of its applications were ended"
	} else if h.To != "" {
		text = h.To + " is the source, and " + h.Server + " can stop"
	}
	if h.Reason != "" {
		text += ": " + strings.ReplaceAll(h.Reason, "\n", "; ")
	}
	if h.CutOff && h.To != "" {
		text += "; the first switchover failed, so the sessions of applications were ended before a second one"
	}
	if h.Statements > 0 {
		text += fmt.Sprintf("; statements through the ports that are cut off: %d", h.Statements)
	}
	return text
}
