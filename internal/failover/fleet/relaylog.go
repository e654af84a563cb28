package fleet

import (
	"errors"
	"fmt"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// CanRefetch returns an error unless the nodes can send each transaction that a replica has not applied. Only then
// may kingbus discard an unreadable relay log, because a part of it can still be the only copy.
func (f *Fleet) CanRefetch(st instance.State) error {
	now := f.Stream.Status()
	if NeedsCopy(now, st.Executed) {
		return errors.New("the nodes refuse a replica with its GTIDs")
	}
	// The server shows no GTIDs of a file that it cannot read.
	had, recovered := stream.Recovered(f.Now().Settings)
	if recovered && st.Executed.Intersect(now.Executed).Subtract(had).IsEmpty() {
		return errors.New("it has not replicated since `kingbus recover`, so that log can have the only copy of " +
			"transactions of the lost cluster")
	}
	if f.Served != nil {
		now = f.Served()
	}
	if gone := st.Lacks(now.Purged); !gone.IsEmpty() {
		return fmt.Errorf("kingbus no longer has %s", gone.Line())
	}
	if st.MariaDB() {
		received, err := gtid.ParsePosition(st.Channel["Gtid_IO_Pos"])
		for _, g := range received.All() {
			if !now.Executed.Contains(g) && !st.Progress().Has(g) {
				return fmt.Errorf("kingbus lacks %s", g)
			}
		}
		return err
	}
	received, err := gtid.ParseSet(st.Channel["Retrieved_Gtid_Set"])
	if only := st.Lacks(received).Subtract(now.Executed); !only.IsEmpty() {
		return fmt.Errorf("kingbus lacks %s", only.Line())
	}
	return err
}
