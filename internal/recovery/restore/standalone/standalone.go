// Package standalone restores a MySQL server straight from an archive, without a node. It implements
// a restore with --archive, and only reads the archive.
//
// It puts together the parts with which a node restores: a stream, a catalogue, a server for
// replicas and a restore.Restorer. The stream is in a temporary directory, and has only the end of
// the binlog. The server for replicas has one account, whose password only the restored server gets.
//
// That account remembers the settings of the restored server, and is lost with the directory. So
// Close detaches a server whose restore is unfinished.
package standalone

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

// Config describes a restore.
type Config struct {
	// Archive opens the archive. It must read from the store that wrap returns.
	Archive func(ctx context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error)
	// Server is the server that is restored.
	Server mysqlctl.Server
	// Dialer logs in at that server. It may be nil.
	Dialer *dialer.Dialer
	// Listen is the address at which the server connects to this process. "" means a free port at
	// the address from which this machine reaches the server.
	Listen string
	// Unlogged is disaster.Recovery.Unlogged.
	Unlogged gtid.Set
	// End is the last binlog file to read, or "". It accepts that the archive lacks what follows.
	End string
	// AcceptEnd is restore.Ending.Accepted.
	AcceptEnd bool
	// CatchUp happens before the archive is listed.
	CatchUp CatchUp
	// TempDir gets the temporary copies of binlog files. "" means os.TempDir.
	TempDir string
	// Progress is called during Open, with bytes. all is 0 while the total is not known.
	Progress func(step string, done, all uint64)
}

// Restore is the restore of one server. Only one goroutine may use it.
type Restore struct {
	*restore.Restorer

	cfg    Config
	binlog Binlog
	feed   *Feed
}

// Open reads where the archive ends now. The restore does not see what is archived later. Call
// Close unless there is an error.
func Open(ctx context.Context, cfg Config) (*Restore, error) {
	r := &Restore{cfg: cfg}
	if err := r.open(ctx); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Restore) open(ctx context.Context) error {
	l, err := listen(ctx, r.cfg)
	if err != nil {
		return err
	}
	if err := r.binlog.open(ctx, r.cfg); err != nil {
		return errors.Join(err, l.Close())
	}
	r.feed, r.Restorer = r.binlog.Feed(l), r.binlog.Restorer()
	r.Users, r.Replication = r.feed.users, r.feed.Replication
	r.Nodes = func() []mysqlctl.Node { return []mysqlctl.Node{r.Address()} }
	return nil
}

// Address returns the address of the port for the restored server.
func (r *Restore) Address() mysqlctl.Node { return r.feed.Address() }

// Restorer returns a Restorer without a port, which is enough for Fit and Locate.
func (b *Binlog) Restorer() *restore.Restorer {
	from, ending := b.from, b.from.ending
	ending.Accepted = b.cfg.AcceptEnd
	return restore.New(restore.Restorer{
		Binlog:    b.Catalogue,
		WasSource: b.wasSource,
		Archive:   from.Archive,
		Ending:    ending,
		Managed:   func() ([]mysqlctl.Server, error) { return nil, nil },
		Followed:  func() string { return "" },
		Vouch:     b.vouch,
		Dialer:    b.cfg.Dialer,
	})
}

// vouch refuses a time at which the binlog shows that the source lagged. No leader can be asked for more.
func (b *Binlog) vouch(ctx context.Context, when stream.When, place stream.Place) error {
	noLeader := func(context.Context) (source.Upstream, error) { return source.Upstream{}, errors.ErrUnsupported }
	if err := source.NewWitness(b.Catalogue, nil, noLeader).Vouch(ctx, when, place); err != nil {
		return &restore.Refusal{Err: err, Next: source.StaleStep}
	}
	return nil
}

// listen opens the port for the restored server.
func listen(ctx context.Context, cfg Config) (net.Listener, error) {
	address := cfg.Listen
	if address == "" {
		route, err := new(net.Dialer).DialContext(ctx, "udp", cfg.Server.Address()) // sends nothing
		if err != nil {
			return nil, fmt.Errorf("find the route to the server: %w", err)
		}
		host, _, err := net.SplitHostPort(route.LocalAddr().String())
		if err = errors.Join(err, route.Close()); err != nil {
			return nil, err
		}
		address = net.JoinHostPort(host, "0")
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("%w: give another address with --mysql-listen", err)
	}
	return l, nil
}

// Unfinished reports whether a replay may have begun, and has not ended.
func (r *Restore) Unfinished() bool { return r.Restorer != nil && len(r.Users.Table().All()) > 0 }

// detachTime limits how long Close waits for the restored server.
const detachTime = 2 * time.Minute

// Close detaches the server if its restore is unfinished, closes the port, and removes the temporary
// directory. It is idempotent.
func (r *Restore) Close() (err error) {
	if r.Unfinished() {
		ctx, cancel := context.WithTimeout(context.Background(), detachTime)
		defer cancel()
		if err = r.Abandon(ctx, r.cfg.Server); err != nil {
			err = fmt.Errorf("%s may still be a read-only replica of this command: %w", r.cfg.Server.Address(), err)
		}
	}
	if r.feed != nil {
		err = errors.Join(err, r.feed.Close())
	}
	err = errors.Join(err, r.binlog.Close())
	*r = Restore{}
	return err
}

// wasSource implements restore.Restorer.WasSource. It reads older manifests only for a server that has written GTIDs.
func (b *Binlog) wasSource(ctx context.Context, uuid string) (bool, error) {
	st := b.Catalogue.Brief()
	sids := st.Executed.SIDs()
	for _, h := range st.Histories {
		sids = slices.Concat(sids, h.Before.SIDs())
	}
	hasGTIDs := slices.ContainsFunc(sids, func(sid gtid.SID) bool { return strings.EqualFold(sid.UUID.String(), uuid) })
	wrote := func(f archive.File) bool { return f.Source.UUID != "" && strings.EqualFold(f.Source.UUID, uuid) }
	for !slices.ContainsFunc(b.from.Files(), wrote) {
		if !hasGTIDs || !b.from.Unread() {
			return false, nil
		}
		if err := b.from.ReadOlder(ctx); err != nil {
			return false, fmt.Errorf("look for former sources in the archive: %w", err)
		}
	}
	return true, nil
}
