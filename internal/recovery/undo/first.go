package undo

import "kingbus/internal/storage/stream"

// First returns some places in the binlog. An undo hardly reads anything before the earliest of them. Without any, it
// may read all.
func (r Request) First() (places []stream.Target) {
	gtids, positions, err := r.named()
	if err != nil || len(r.Transactions) == 0 {
		return r.Filter.First()
	}
	for _, g := range gtids.Ends() {
		places = append(places, stream.Target{GTID: g})
	}
	for _, p := range positions {
		places = append(places, stream.Target{Position: p})
	}
	return places
}
