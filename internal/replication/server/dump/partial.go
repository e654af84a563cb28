package dump

import (
	"errors"
	"fmt"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/tablefilter"
)

// Errors after which a client with table grants connects again.
var (
	// ErrRegranted is for Client.Recheck.
	ErrRegranted  = wire.Errorf(wire.ErServerShutdown, "kingbus: the table grants have changed; connect again")
	errFilterFull = wire.Errorf(wire.ErServerShutdown,
		"kingbus: this node has no memory left to filter a transaction; use another node, or increase --memory-limit")
	errCaseUnknown = wire.Errorf(wire.ErServerShutdown, "kingbus: %v, and the source's lower_case_table_names is "+
		"unknown; connect again when kingbus has reached the source, or add a grant with the binlog's spelling",
		tablefilter.ErrCase)
)

func (c *Client) partial() bool { return len(c.Tables) > 0 }

// checkPartial refuses the clients that cannot use a part of the binlog.
func (c *Client) checkPartial(r *request) error {
	switch {
	case !c.partial():
	case c.Conn.Attribute(wire.AttributeKingbus) != "":
		return fatal("kingbus: the account has table grants, but another kingbus needs the whole binlog. " +
			"Use an account with REPLICATION SLAVE ON *.*")
	case r.isServer && !r.GTID: // it adds up lengths, and would resume at a wrong position
		return fatal("kingbus: the account has table grants, so the replica must use GTIDs. " +
			"Set SOURCE_AUTO_POSITION=1, or MASTER_USE_GTID=slave_pos on MariaDB")
	}
	return nil
}

// partial is the state of a dump for an account with table grants. It is the output of its filter.
type partial struct {
	d      *Dump
	filter *tablefilter.Filter
	rest   int // bytes that the filter has yet to write of its present event
	// counted is the position that a replica has computed from the lengths of its events. It is 0 from the
	// moment when the replica is told its position, until the next event.
	counted uint64
	flushed time.Time // by keepAlive
}

func newPartial(d *Dump) *partial {
	p := &partial{d: d, flushed: time.Now()}
	p.filter = tablefilter.New(tablefilter.Config{
		Grants: p.grants(), Harmless: d.client.Harmless,
		ByPosition: !d.req.GTID, Memory: d.client.Memory.Hold(budget.Dumps), Output: p,
	})
	return p
}

func (p *partial) grants() tablefilter.Grants {
	return tablefilter.GrantsAt(p.d.client.Tables, p.d.binlog.Brief().Source.Variables["lower_case_table_names"])
}

// format begins a file, which another source may have written.
func (p *partial) format(f binlog.FormatDescription) {
	p.filter.SetGrants(p.grants())
	p.filter.Format(f)
}

// event is tablefilter.Filter.Event.
func (p *partial) event(h binlog.Header, ev []byte) (pass bool, err error) {
	if p.counted == 0 {
		p.counted = p.d.at.last.Pos - uint64(h.Length)
	}
	if pass, err = p.filter.Event(ev); pass {
		p.count(&h)
	}
	return pass, p.explain(err)
}

// count does what a replica does for each event: see queue_event in the servers' code.
func (p *partial) count(h *binlog.Header) {
	p.counted += uint64(h.Length)
	if p.d.ofMaria {
		p.counted = max(p.counted, uint64(h.LogPos))
	}
}

// Begin implements tablefilter.Output.
func (p *partial) Begin(head []byte) error {
	var h binlog.Header
	if err := h.Parse(head); err != nil {
		return err
	}
	p.count(&h)
	p.rest, p.d.progress.Timestamp = int(h.Length)-len(head), h.Timestamp
	return p.d.write(uint64(h.Length), head, p.d.at.last.Pos, h.Type)
}

// More implements tablefilter.Output.
func (p *partial) More(piece []byte) error {
	p.rest -= len(piece)
	if err := p.d.writePiece(piece); err != nil || p.rest > 0 {
		return err
	}
	return p.d.observeSent()
}

// explain returns what the client is told about an error of the filter.
func (p *partial) explain(err error) error {
	if err == nil {
		return nil
	}
	var exceeded *budget.ExceededError
	var refusal tablefilter.Refusal
	switch {
	case errors.As(err, &exceeded):
		return errFilterFull
	case errors.Is(err, tablefilter.ErrCase):
		return errCaseUnknown
	case !errors.As(err, &refusal):
		return err
	}
	which := fmt.Sprintf("(end_log_pos %s)", p.d.at.last)
	if g := p.filter.GTID(); !g.IsZero() {
		which = g.String() + " " + which
	}
	text := fmt.Sprintf("kingbus: the account has table grants, and the transaction %s %s", which, refusal)
	return &fatalError{text: text, complete: true, byGrants: true}
}

// keepAlive sends something in each heartbeat period while the dump is behind. Hidden rows fill no buffer.
func (p *partial) keepAlive() error {
	d := p.d
	if d.at.rest > 0 || d.req.period == 0 || time.Since(p.flushed) < d.req.period/2 {
		return nil
	}
	p.flushed = time.Now()
	if err := d.keepAlive(); err != nil {
		return err
	}
	return d.client.Conn.Flush()
}

// heartbeatAt prepares a heartbeat at pos, and returns the position for it. A replica stops at a heartbeat
// before the position that it has counted, and unpacked events are longer than those in the file.
func (p *partial) heartbeatAt(pos uint64) (uint64, error) {
	switch d := p.d; {
	case !d.req.isServer || p.counted == 0:
	case d.ofMaria:
		return max(pos, p.counted), nil
	case p.filter.InTransaction(): // for a later position, MySQL would put a ROTATE into the transaction
		return p.counted, nil
	case p.counted > pos:
		return pos, d.rotate(binlog.Position{File: d.at.file, Pos: pos}, 0)
	}
	p.counted = 0
	return pos, nil
}
