package tablefilter

// opening is the Output that holds back MySQL's GTID event and the BEGIN of a transaction, until another event
// follows. So a client by GTID gets nothing of a transaction that is refused before its first granted row.
// Otherwise, STOP REPLICA waits a minute for the rest, and a program may count the GTID as received.
type opening struct {
	to     Output
	holds  bool // the present event waits, too
	events []byte
	ends   []int // of each event in events
}

// Begin implements Output.
func (o *opening) Begin(head []byte) error {
	if o.holds {
		o.ends = append(o.ends, 0)
		return o.More(head)
	}
	if err := o.release(); err != nil {
		return err
	}
	return o.to.Begin(head)
}

// More implements Output.
func (o *opening) More(piece []byte) error {
	if !o.holds {
		return o.to.More(piece)
	}
	o.events = append(o.events, piece...)
	o.ends[len(o.ends)-1] = len(o.events)
	return nil
}

// release writes the events that wait.
func (o *opening) release() error {
	start := 0
	for _, end := range o.ends {
		if err := o.to.Begin(o.events[start:end]); err != nil {
			return err
		}
		start = end
	}
	o.drop()
	return nil
}

func (o *opening) drop() { o.events, o.ends = o.events[:0], o.ends[:0] }
