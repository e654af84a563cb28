package source

import (
	"strings"
	"time"
)

// Condition is what the leader knows about the source's service to applications.
type Condition struct {
	// Seen means that the last query for the source's variables on the present link has succeeded.
	Seen bool `json:"seen,omitempty"`
	// ClosedBy is the variable that makes the source refuse writes, or "". ClosedSince is when this node
	// first saw that. Both are valid only if Seen is set.
	ClosedBy    string    `json:"closed_by,omitempty"`
	ClosedSince time.Time `json:"closed_since,omitzero"`
	// Replica means that the source replicates from another server.
	Replica bool `json:"replica,omitempty"`
	// Answers means that the source has answered the last attempt to connect, but cannot be followed.
	Answers bool `json:"answers,omitempty"`
}

// closedBy returns the variable that makes a server refuse the writes of applications, or "". read_only
// comes before super_read_only, because turning it off also turns the other one off.
func closedBy(variables map[string]string) string {
	for _, name := range []string{
		"innodb_read_only", "offline_mode", "read_only", "super_read_only", "transaction_read_only", "tx_read_only",
	} {
		// MariaDB 12 has further values for read_only, such as NO_LOCK.
		if value := strings.ToUpper(variables[name]); value != "" && value != "OFF" && value != "0" {
			return name
		}
	}
	return ""
}

// saw takes the source's variables. They are nil if they cannot be read now.
func (p *Puller) saw(variables map[string]string) {
	by, now := closedBy(variables), p.cfg.Now().UTC()
	_, kingbus := variables[kingbusVariable]
	p.update(func(st *Status) {
		c := &st.Condition
		switch c.Seen = variables != nil; {
		case !c.Seen:
			return
		case by == "":
			c.ClosedSince = time.Time{}
		case c.ClosedBy == "":
			c.ClosedSince = now
		}
		c.ClosedBy, st.isKingbus = by, kingbus
	})
}
