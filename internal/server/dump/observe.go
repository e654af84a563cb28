package dump

import (
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
)

// observation is the state of the hooks that observe a dump.
type observation struct {
	dump hook.Dump
	by   []hook.Transmission
	// reserved has the bytes that the observers add after the status byte of each packet.
	reserved []byte
	sending  hook.Sending
	head     []byte // the status byte and reserved, for the current packet
}

// describe describes the dump for the hooks.
func (d *Dump) describe(from beginning) hook.Dump {
	out := hook.Dump{
		Session:  d.client.Conn.ID,
		User:     d.client.Conn.User,
		ServerID: d.req.ServerID,
		UUID:     d.req.uuid,
		Address:  d.client.Address,
		GTID:     !d.req.byPosition(),
		Variable: func(name string) string { return d.client.Variable(name).Text() },
	}
	if out.From = from.Start(); out.GTID {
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
	o := &observation{dump: dump}
	var failed error
	for _, h := range hooks {
		by, err := h.Start(&o.dump)
		if by != nil {
			o.by = append(o.by, by)
			o.reserved = by.ReserveHeader(&o.dump, o.reserved)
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
		return d.zero[:], nil
	}
	o.head = append(append(o.head[:0], d.zero[:]...), o.reserved...)
	o.sending = hook.Sending{
		At: binlog.Position{File: d.at.file, Pos: end}, Length: length, Header: o.head[1:],
		Stored: of != notInFile, Begins: of.IsGTID() || of == binlog.TypeMariaGTID,
	}
	for _, h := range o.by {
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
