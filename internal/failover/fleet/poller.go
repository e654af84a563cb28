package fleet

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// poller has a node's one lasting connection to each managed server, and what is too costly to read each
// time. The regular work of the leader, the console and load balancers share it. A command and a step of a
// switch log in themselves.
type poller struct {
	pool    mysqlctl.Pool
	filters byServer[instance.LastFilter]
	users   byServer[instance.LastUsers]
	zones   byServer[string] // the last known State.MachineZone
	clients clients
	late    sync.Map // a lateBinlog by address
	// comparing has a value for each running MissingTables.
	comparing chan struct{}
}

// Reader reads and judges servers for one purpose.
type Reader struct {
	mysqlctl.Connector
	fleet *Fleet
	// regular means that a result of the last minute is good enough.
	regular bool
	// filterTime limits the query for a binlog filter. 0 means that the filter has to be known.
	filterTime time.Duration
}

// Polling returns the reader for regular work.
func (f *Fleet) Polling() Reader {
	return Reader{f.poller.pool.Lasting(f.Dial), f, true, CheckTime}
}

// Asking returns a reader with new logins, and the function that ends them.
func (f *Fleet) Asking(filterTime time.Duration) (r Reader, done func()) {
	pool := &mysqlctl.Pool{}
	return Reader{pool.Brief(f.Dial), f, false, filterTime}, pool.Close
}

// Read reads a server. It asks for the binlog filter only once for each start of the server.
func (r Reader) Read(ctx context.Context, s mysqlctl.Server, parts instance.Part) (st instance.State, err error) {
	first := parts &^ (instance.BinlogFilter | instance.Users | instance.Tables | instance.Schema | instance.Keyless |
		instance.Installed | instance.Handshake)
	if parts&instance.BinlogFilter != 0 {
		first |= instance.Uptime
	}
	err = r.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		st, err = instance.Read(ctx, c, first)
		return err
	})
	if st.MachineZone != "" {
		r.fleet.poller.zones.set(s, st.MachineZone)
	}
	if err == nil && parts&instance.BinlogFilter != 0 {
		err = r.addFilter(ctx, s, &st)
	}
	if err == nil && parts&instance.Users != 0 {
		r.addUsers(ctx, s, &st)
	}
	for _, compared := range []instance.Part{instance.Installed, instance.Handshake} {
		if err == nil && parts&compared != 0 {
			_ = r.add(ctx, s, &st, compared, CheckTime) // the state says that it is hidden
		}
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(2*r.filterTime, SlowTime)) // for the slow parts together
	defer cancel()
	for _, slow := range []instance.Part{instance.Tables, instance.Schema, instance.Keyless} {
		if err == nil && parts&slow != 0 {
			_ = r.add(ctx, s, &st, slow, 0) // the state says that it is hidden
		}
	}
	return st, err
}

// add reads a part that can take long. After an error, the part is hidden.
func (r Reader) add(
	ctx context.Context, s mysqlctl.Server, st *instance.State, part instance.Part, limit time.Duration,
) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(limit, SlowTime))
	defer cancel()
	st.Hide(part, "")
	return r.On(ctx, s, func(c mysqlctl.Conn) error {
		if part == instance.BinlogFilter {
			return r.fleet.Filters.Add(ctx, c, st, false)
		}
		return st.Add(ctx, c, part)
	})
}

func (r Reader) addFilter(ctx context.Context, s mysqlctl.Server, st *instance.State) error {
	last, now := r.fleet.poller.filters.get(s), time.Now()
	if st.Uptime-time.Second <= now.Sub(last.At) { // it may have restarted since; Uptime has whole seconds
		last = instance.LastFilter{}
	}
	if last.Restore(st) || r.filterTime > 0 && !last.Due(now) {
		return nil
	}
	err := r.add(ctx, s, st, instance.BinlogFilter, r.filterTime)
	last.Note(*st, now)
	r.fleet.poller.filters.set(s, last)
	if err != nil && r.filterTime == 0 {
		return fmt.Errorf("read the binlog filter: %w. %s", err, ForceAdvice)
	}
	return nil
}

// byServer has a value for the address of each server. The zero value is ready to use.
type byServer[T any] struct{ values sync.Map }

func (m *byServer[T]) set(s mysqlctl.Server, value T) { m.values.Store(s.Address(), value) }

// get returns the zero value for an unknown server.
func (m *byServer[T]) get(s mysqlctl.Server) T {
	stored, _ := m.values.Load(s.Address())
	value, _ := stored.(T)
	return value
}
