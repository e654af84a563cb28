package dump

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
)

// beginning is where a dump begins.
type beginning struct {
	catalogue.Reader
	inside *misread     // nil if the request is for the beginning of an event
	filter *mariaFilter // nil if the request is not by GTID of MariaDB
}

// misread is what happens to a source that reads from a position inside an event.
type misread struct {
	text string // the error with which it stops
	end  uint64 // how far it reads
}

// seek returns the place for the request. While the replica is ahead of this node, it waits. Before
// it tells the replica that something does not exist, it makes sure that this node has everything
// that was committed. Both take a limited time.
func (d *Dump) seek(ctx context.Context) (beginning, error) {
	cfg, came := &d.server.cfg, time.Now()
	ctx, cancel := context.WithTimeout(ctx, cfg.CatchUp)
	defer cancel()
	defer d.report(Progress{})
	caughtUp := false
	var judged *aheadError // transactions about which the source was asked
	for {
		changed := d.binlog.Changed()
		found, err := d.seekNow(ctx)
		var f *fatalError
		var more *aheadError
		var pending *catalogue.Pending
		if errors.As(err, &pending) {
			changed = pending.Ready
		}
		doubt := errors.As(err, &f) && f.doubtful || errors.As(err, &more) && cfg.Source != nil
		switch {
		case doubt && !caughtUp:
			d.report(Progress{WaitsFor: "the cluster, to say whether this node lacks something: " + err.Error()})
			if e := d.binlog.CatchUp(ctx); e != nil {
				if more != nil && more.purged != nil {
					return beginning{}, more.purged
				}
				return beginning{}, fmt.Errorf("%w, to be sure that %q: %w", errUnsure, err.Error(), e)
			}
			caughtUp = true
		case doubt && more != nil && judged == nil:
			d.report(Progress{WaitsFor: "the source, to say whether it has these transactions: " + more.Error()})
			if e := d.checkAhead(ctx, more, came); e != nil {
				return beginning{}, e
			}
			judged = more
		case errors.Is(err, errComeBack), pending != nil:
			if more != nil && judged != nil {
				more.why = judged.why
			}
			d.report(Progress{WaitsFor: err.Error()})
			select {
			case <-changed:
			case <-ctx.Done():
				if more != nil && more.purged != nil {
					return beginning{}, more.purged
				}
				return beginning{}, err
			}
			if refusal := cfg.Refusal(); refusal != nil {
				return beginning{}, refusal
			}
		default:
			return found, err
		}
	}
}

// seekNow makes one attempt of seek. Some facts that this node knows are the same in the whole
// cluster: where events begin, where a finished file ends, and what was purged. Errors about them
// are certain. If this node lacks something, another node may have it. Such errors are doubtful, or
// errComeBack if the cluster may still receive it.
func (d *Dump) seekNow(ctx context.Context) (found beginning, err error) {
	st := d.binlog.Status()
	if err := d.sameAsSource(st.Source); err != nil {
		return found, err
	}
	if err := d.admitRequest(st); err != nil {
		return found, err
	}
	if d.req.maria != nil {
		return d.seekMaria(ctx, st)
	}
	// MariaDB and MySQL 5.5 do not have this command.
	if d.req.GTID && (st.Source.UUID == "" && st.Source.Version != "" || binlog.IsMariaDB(st.Source.Version)) {
		return found, wire.Errorf(wire.ErUnknownCom, "Unknown command")
	}
	if !d.req.bySet() {
		return d.seekPosition(d.req.File)
	}
	found.Reader, err = d.seekGTID(ctx, st)
	if err != nil || !d.req.byPosition() {
		return found, err
	}
	file := found.Start().File
	_ = found.Close()
	return d.seekPosition(file)
}

// seekPosition returns the place for a request with a file and a position.
func (d *Dump) seekPosition(file string) (found beginning, err error) {
	found.Reader, err = d.binlog.SeekPosition(file, max(d.req.Pos, binlog.MagicSize))
	var inside *stream.PositionError
	switch {
	case errors.Is(err, stream.ErrNoFile):
		return found, doubtful(textNoFile)
	case errors.Is(err, stream.ErrNotYet):
		return found, errComeBack
	case err == nil && d.req.Pos < binlog.MagicSize:
		_ = found.Close()
		return found, d.impossible(textTooSmall)
	case errors.As(err, &inside):
		return d.insideEvent(inside)
	}
	return found, err
}

// insideEvent handles a position inside an event. A source notices such a position only when it
// reads there. So it first sends the beginning of the file, and then an error that depends on the
// bytes at that position.
func (d *Dump) insideEvent(e *stream.PositionError) (found beginning, err error) {
	files := d.binlog.Status().Files
	if i := files.Index(e.At.File); i >= 0 {
		if e.At.Pos > files[i].Size {
			return found, d.impossible(textTooLarge)
		}
		found.inside = &misread{textTruncated, files[i].Size}
	}
	if d.client.partial() { // the choice of the error would disclose the bytes at any position
		return found, fatal("%s: no event begins at %s", textBogus, e.At)
	}
	r, err := d.binlog.SeekPosition(e.At.File, e.Start)
	if err != nil {
		return found, err
	}
	c, err := catalogue.Await(d.ctx, r.Next)
	if err == nil && e.At.Pos-e.Start+binlog.HeaderSize <= uint64(len(c.Data)) {
		const lengthAt = 9 // the position is in an event's header
		length := binary.LittleEndian.Uint32(c.Data[e.At.Pos-e.Start+lengthAt:])
		switch {
		case length < binlog.HeaderSize:
			found.inside = &misread{textBogus, e.At.Pos + binlog.HeaderSize}
		case length > maxPacketOfSource:
			found.inside = &misread{textExceeded, e.At.Pos + binlog.HeaderSize}
		}
	}
	_ = r.Close()
	found.Reader, err = d.binlog.SeekPosition(e.At.File, e.Start)
	return found, err
}

// seekSet is seekChosen, except that imported GTIDs count as purged. They do not for a server that
// is restored: its moment may be before the import. Nor do they for the server that a failover
// promotes: it needs the last transactions, even without the imported rows.
func (d *Dump) seekSet(ctx context.Context, st stream.Status, have gtid.Set) (catalogue.Reader, error) {
	r, err := d.seekChosen(ctx, st, have)
	missing, promotes := st.Imported.Subtract(have), d.server.cfg.Promotes
	var purged *stream.PurgedError
	switch {
	case missing.IsEmpty() || d.restores() || promotes != nil && promotes(d.req.uuid):
		return r, err
	case errors.As(err, &purged):
		missing.AddSet(purged.Missing)
	case err == nil:
		_ = r.Close()
	}
	return nil, &stream.PurgedError{Missing: missing}
}

// seekGTID returns a reader for a request with a GTID set.
func (d *Dump) seekGTID(ctx context.Context, st stream.Status) (catalogue.Reader, error) {
	have := d.req.Have
	if mode := st.Source.Variables["gtid_mode"]; mode != "" && !strings.EqualFold(mode, "ON") {
		return nil, doubtful(
			"The replication sender thread cannot start in AUTO_POSITION mode: this server has GTID_MODE = "+
				"%.192s instead of ON.",
			mode,
		)
	}
	r, err := d.seekSet(ctx, st, have)
	var purged *stream.PurgedError
	if errors.As(err, &purged) {
		// This node may not know of a failover yet: see seekSet.
		err = &fatalError{text: purgedText(have, purged.Missing), doubtful: st.Imported.ContainsSet(purged.Missing)}
	}
	// Like a source, report transactions that this node does not have first.
	if more := ahead(have, st); !more.IsEmpty() && !d.restores() && (err == nil || purged != nil) {
		if r != nil {
			_ = r.Close()
		}
		lost := fatal("%s", textMoreGTIDs)
		return nil, &aheadError{gtids: more, purged: err, lost: lost, why: "they may arrive later"}
	}
	if errors.Is(err, stream.ErrNotYet) {
		return nil, errComeBack
	}
	return r, err
}

// seekChosen returns a reader that begins no earlier than the file that MySQL would choose. Older
// files may be from before GTIDs were turned on, and their transactions would stop the replica. In
// the archive, SeekGTID already begins with that file.
func (d *Dump) seekChosen(ctx context.Context, st stream.Status, have gtid.Set) (catalogue.Reader, error) {
	if place, earlier, err := d.seekEarlier(ctx, st, have); err != nil {
		return nil, err
	} else if earlier {
		return d.binlog.SeekPosition(place.Position.File, place.Position.Pos)
	}
	r, err := d.binlog.SeekGTID(have)
	if err != nil {
		return nil, err
	}
	chosen := binlog.Position{File: d.binlog.ChosenFile(have), Pos: binlog.MagicSize}
	if chosen.File == "" || !chosen.After(r.Start()) {
		return r, nil
	}
	defer func() { _ = r.Close() }() // always nil; until then, retention keeps the files
	return d.binlog.SeekPosition(chosen.File, chosen.Pos)
}
