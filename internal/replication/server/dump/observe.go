package dump

import (
	"slices"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
)

// observation is the state of the hooks that observe a dump.
type observation struct {
	dump hook.Dump
	by   []hook.Transmission
	// head has the status byte and the headers for the current packet. parts has the slice of head
	// for each observer in by.
	head    []byte
	parts   [][]byte
	sending hook.Sending
}

// frame decides what comes before the event in each packet. Call it before the first event, also if
// the dump cannot start: a semi-sync replica stops for good at an event without its header.
func (d *Dump) frame(hooks []hook.Transmit) {
	request := d.identify()
	d.header, d.headerEnds = []byte{0}, []int{1}
	for _, h := range hooks {
		if f, ok := h.(hook.Framer); ok {
			d.header = append(d.header, f.Header(&request)...)
		}
		d.headerEnds = append(d.headerEnds, len(d.header))
	}
}

// identify describes the client for the hooks.
func (d *Dump) identify() hook.Dump {
	return hook.Dump{
		Session:  d.client.Conn.ID,
		User:     d.client.Conn.User,
		ServerID: d.req.ServerID,
		UUID:     d.req.uuid,
		Address:  d.client.Address,
		Partial:  d.client.partial(),
		GTID:     !d.req.byPosition(),
		Variable: func(name string) string { return d.client.Variable(name).Text() },
	}
}

// describe describes the dump for the hooks.
func (d *Dump) describe(from beginning) hook.Dump {
	out := d.identify()
	out.From = from.Start()
	if out.GTID {
		out.Have = d.req.Have
		if from.filter != nil { // a position of MariaDB names only the last server of each domain
			out.Have = from.filter.Before.Clone()
			out.Have.AddSet(d.req.Have)
		}
	} else {
		out.From.Pos = d.req.Pos
	}
	return out
}

// observe starts the hooks for a dump.
func (d *Dump) observe(hooks []hook.Transmit, dump hook.Dump) error {
	o := &observation{dump: dump, head: slices.Clone(d.header)}
	var failed error
	for i, h := range hooks {
		by, err := h.Start(&o.dump)
		if by != nil {
			o.by = append(o.by, by)
			o.parts = append(o.parts, o.head[d.headerEnds[i]:d.headerEnds[i+1]])
		}
		if err != nil {
			failed = err
			break
		}
	}
	o.dump.Acknowledged = func(at binlog.Position) {
		for _, h := range o.by {
			h.AfterAck(&o.dump, at)
		}
	}
	if len(o.by) > 0 {
		d.observed.Store(o)
	}
	return failed
}

// unobserve ends the hooks. Call it only after the last send and receive. reset means that the node
// has become unfit.
func (d *Dump) unobserve(reset bool) {
	o := d.observed.Load()
	if o == nil {
		return
	}
	for _, h := range o.by {
		if reset {
			h.AfterReset(&o.dump)
		}
		h.Stop(&o.dump)
	}
}

// observeSend calls the hooks before an event is sent. It returns the bytes before the event in its
// packet. The parameters are those of write.
func (d *Dump) observeSend(length, end uint64, of binlog.EventType) ([]byte, error) {
	o := d.observed.Load()
	if o == nil {
		return d.header, nil
	}
	copy(o.head, d.header)
	o.sending = hook.Sending{
		At: binlog.Position{File: d.at.file, Pos: end}, Length: length, Ahead: d.at.ahead,
		Stored: of != notInFile, Begins: of.IsGTID() || of == binlog.TypeMariaGTID,
	}
	for i, h := range o.by {
		o.sending.Header = o.parts[i]
		if err := h.BeforeSend(&o.dump, &o.sending); err != nil {
			return nil, err
		}
	}
	return o.head, nil
}

// observeSent calls the hooks after the event was written.
func (d *Dump) observeSent() error {
	o := d.observed.Load()
	if o == nil {
		return nil
	}
	if o.sending.Restart {
		if err := d.client.Conn.RestartWrites(); err != nil {
			return err
		}
	}
	for _, h := range o.by {
		if err := h.AfterSend(&o.dump, &o.sending); err != nil {
			return err
		}
	}
	return nil
}
