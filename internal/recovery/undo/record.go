package undo

import (
	"context"
	"encoding/binary"

	"kingbus/internal/mysql/binlog"
)

// record is an entry of job.spool: a chosen rows event, or the effect of other changes on a token.
//
//	size field
//	   2 number of the shape plus 1, or 0 for an effect
//	   1 checksum algorithm
//	   4 ID of the transaction's connection
//	   2 length of the transaction's name, then that name
//	   4 number of picks, then one byte for each
//	     the event; or the token, count.added and count.peak in 8 bytes each, and count.updated in 1
type record struct {
	shape       *shape // nil for an effect
	checksum    binlog.Checksum
	connection  uint32
	transaction string
	data        []byte
	// picks has the follower's decision about each row. Without any, the filter for values decides.
	picks []byte
	// number is not stored. job.records counts the records from the newest one, which is 1.
	number uint64
}

func (j *job) store(r record) error {
	number := 0
	if r.shape != nil {
		number = r.shape.number + 1
	}
	j.head = append(binary.LittleEndian.AppendUint16(j.head[:0], uint16(number)), byte(r.checksum))
	j.head = binary.LittleEndian.AppendUint32(j.head, r.connection)
	j.head = append(binary.LittleEndian.AppendUint16(j.head, uint16(len(r.transaction))), r.transaction...)
	j.head = binary.LittleEndian.AppendUint32(j.head, uint32(len(r.picks)))
	return j.spool.add(j.head, r.picks, r.data)
}

func (j *job) storeEffect(t token, c count) error {
	data := make([]byte, 25)
	for i, n := range [...]uint64{uint64(t), uint64(c.added), uint64(c.peak)} {
		binary.LittleEndian.PutUint64(data[8*i:], n)
	}
	if c.updated {
		data[24] = 1
	}
	return j.store(record{transaction: c.by, data: data})
}

func (r record) effect() (token, count) {
	in := binlog.Reader{Rest: r.data}
	t := token(in.Uint(8))
	return t, count{added: int64(in.Uint(8)), peak: int64(in.Uint(8)), updated: in.Uint(1) == 1, by: r.transaction}
}

// records calls each with the records of committed transactions, the newest first. The data of a record is valid
// during the call.
func (j *job) records(ctx context.Context, each func(record) error) error {
	var r record
	return j.spool.backwards(ctx, func(b []byte) error {
		in := binlog.Reader{Rest: b}
		r.shape, r.number = nil, r.number+1
		if number := in.Uint(2); number > 0 {
			r.shape = j.shapes[number-1]
		}
		r.checksum = binlog.Checksum(in.Uint(1))
		r.connection = uint32(in.Uint(4))
		if name := in.Bytes(in.Uint(2)); string(name) != r.transaction {
			r.transaction = string(name)
		}
		if j.void[r.transaction] {
			return nil
		}
		r.picks = in.Bytes(in.Uint(4))
		r.data = in.Rest
		return each(r)
	})
}

// eachChosen calls f with the chosen changes of a record. The last pass reports events that cannot be decoded.
func (d *decoder) eachChosen(r record, f func(*change)) {
	if r.shape == nil {
		return
	}
	changes, err := d.decode(r)
	for i := range changes {
		if err == nil && changes[i].chosen {
			f(&changes[i])
		}
	}
}
