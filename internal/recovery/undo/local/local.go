// Package local searches and undoes without a node. The binlog comes from files, from an archive, or from a
// running server. The definitions of tables always come from a running server, which a node may ask in our place.
// Nothing is written there.
package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/storage/series"
	"kingbus/internal/storage/stream"
)

// Config says where the binlog is: in Archive, or else in Paths, or else at Server.
type Config struct {
	Archive search.Binlog
	Horizon restore.Horizon // of Archive
	// CaughtUp says that the caller has waited until Archive has all that the source has committed.
	CaughtUp bool
	Paths    []string // see series.Disk
	// Server has the tables. A search in Archive or Paths works without it.
	Server *Server
	// Node takes the place of a missing Server, and needs Known. It returns what undo.Undoer.Describe does at a node.
	Node func(context.Context, lexer.TableName) ([]*schema.Table, gtid.Set, error)
	// Known gets each definition that is read, so that none is read twice. Optional.
	Known Definitions
	// First is series.Config.First.
	First []stream.Target
	// SearchCommand is that of undo.Undoer.
	SearchCommand string
	// Warn is called for what may be missing.
	Warn func(text string)
	// Progress is series.Config.Progress.
	Progress func(file string, done, all uint64)
}

// Definitions has those of some tables at the source.
type Definitions map[lexer.TableName]*schema.Table

// GTIDs returns the transactions that the source has now. It needs Server or Node.
func (c Config) GTIDs(ctx context.Context) (st instance.State, err error) {
	if c.Server != nil {
		return c.Server.GTIDs(ctx)
	}
	_, st.Executed, err = c.Node(ctx, lexer.TableName{})
	return st, err
}

const (
	// memoryLimit stands for the memory-limit of a node. Only large rows use that much.
	memoryLimit = 2 << 30
	// diskReserve stays free, because the server's data may be on the same disk as temporary files.
	diskReserve = 1 << 30
	// spoolDir is not /tmp, which is often in memory. A server on this machine needs that memory.
	spoolDir = "/var/tmp"
)

// Open returns an Undoer, whose field Search also serves searches. Only one goroutine may use them, and only
// until ctx ends.
func Open(ctx context.Context, cfg Config) (_ *undo.Undoer, err error) {
	b := &opened{Config: cfg, Binlog: cfg.Archive}
	if cfg.Server != nil {
		if b.identity, err = cfg.Server.identify(ctx); err != nil {
			return nil, err
		}
		if b.omits, err = cfg.Server.omissions(ctx, b.identity.Version); err != nil {
			return nil, err
		}
	}
	origin := undo.FromArchive
	if cfg.Node != nil {
		origin = undo.FromNode
	}
	if cfg.Archive == nil {
		origin = undo.FromFiles
		if err := b.openSeries(ctx); err != nil {
			return nil, err
		}
	}
	s := &search.Searcher{Binlog: b, Memory: budget.New(memoryLimit), WithoutNode: true}
	s.Omits = b.omissions
	if !cfg.CaughtUp {
		s.CatchUp, s.Unseen = b.catchUp, b.unseen
	}
	if cfg.Archive != nil && !cfg.CaughtUp {
		s.Lacks = b.lacks
	}
	s.Define = func(ctx context.Context, database, name string) (t *schema.Table, err error) {
		if cfg.Node != nil {
			return b.define(ctx, undo.Account{}, database, name)
		}
		err = b.onServer(ctx, func(c *wire.Client) error {
			t, err = schema.ReadColumns(ctx, c, database, name)
			return err
		})
		return t, err
	}
	if cfg.Node == nil {
		s.Spell = b.spell
	}
	if cfg.Node == nil && cfg.Server != nil {
		s.ForeignKeys = b.foreignKeys
	}
	return &undo.Undoer{
		Search: s, Define: b.define, Dir: os.TempDir(), Room: room, Origin: origin, SearchCommand: cfg.SearchCommand,
	}, nil
}

// opened is the binlog of a Config. Its source is the server that has the tables, if there is one.
type opened struct {
	Config
	search.Binlog
	files    *series.Series // nil for an archive
	identity stream.Source
	omits    search.Omissions
}

// spell implements search.Searcher.Spell.
func (b *opened) spell(ctx context.Context, name string) (names []lexer.TableName, err error) {
	err = b.onServer(ctx, func(c *wire.Client) error {
		names, err = schema.Spellings(ctx, c, name)
		return err
	})
	return names, err
}

// foreignKeys implements search.Searcher.ForeignKeys.
func (b *opened) foreignKeys(ctx context.Context) (keys []schema.ForeignKey, err error) {
	err = b.onServer(ctx, func(c *wire.Client) error {
		keys, err = schema.ForeignKeys(ctx, c)
		return err
	})
	return keys, err
}

func (b *opened) openSeries(ctx context.Context) (err error) {
	cfg := series.Config{Origin: b.Server, Warn: b.Warn, Progress: b.Progress, Now: func() time.Time {
		return time.Now().Add(time.Duration(b.identity.ClockAhead) * time.Second)
	}}
	if len(b.Paths) > 0 {
		cfg.Origin = &series.Disk{Paths: b.Paths}
	} else if spool, err := series.NewSpool(cmp.Or(os.Getenv("TMPDIR"), spoolDir), diskReserve); err == nil {
		// Without a spool, the server sends some bytes again, which only takes longer.
		cfg.Spool, cfg.First = spool, b.First
		context.AfterFunc(ctx, func() { _ = spool.Close() }) // its content is not needed any more
	}
	if b.files, err = series.Open(ctx, cfg); err != nil {
		return err
	}
	b.Binlog = b.files
	if len(b.Paths) > 0 && b.files.Torn() {
		end := b.files.Brief().End
		b.Warn(fmt.Sprintf("%s ends inside the transaction at position %d: the file is cut off, or the server is "+
			"still writing it", end.File, end.Pos))
	}
	return nil
}

func (b *opened) Status() stream.Status { return b.withSource(b.Binlog.Status()) }
func (b *opened) Brief() stream.Status  { return b.withSource(b.Binlog.Brief()) }

func (b *opened) withSource(st stream.Status) stream.Status {
	if b.Server != nil {
		st.Source = b.identity
	}
	return st
}

func (b *opened) onServer(ctx context.Context, do func(*wire.Client) error) error {
	if b.Server == nil {
		return errors.New("give the server that has the table, with --server and --user")
	}
	return b.Server.on(ctx, do)
}

// define implements undo.Undoer.Define.
func (b *opened) define(ctx context.Context, _ undo.Account, database, name string) (t *schema.Table, err error) {
	key := lexer.TableName{Schema: database, Table: name}
	switch {
	case b.Known[key] != nil:
		return b.Known[key], nil
	case b.Node != nil:
		t, err = b.askNode(ctx, key)
	default:
		err = b.onServer(ctx, func(c *wire.Client) error {
			t, err = schema.Read(ctx, c, database, name)
			return err
		})
	}
	if err == nil && b.Known != nil {
		b.Known[key] = t
	}
	return t, err
}

// askNode returns a definition. It keeps those of the table's descendants, which the node sends along.
func (b *opened) askNode(ctx context.Context, name lexer.TableName) (*schema.Table, error) {
	tables, _, err := b.Node(ctx, name)
	if err != nil || len(tables) == 0 {
		return nil, cmp.Or(err, schema.ErrNotFound)
	}
	for _, t := range tables[1:] {
		if key := (lexer.TableName{Schema: t.Schema, Table: t.Name}); b.Known[key] == nil {
			b.Known[key] = t
		}
	}
	return tables[0], nil
}

// omissions implements search.Searcher.Omits.
func (b *opened) omissions() search.Omissions {
	o := b.omits
	if b.isCopy() && b.Binlog.Brief().Source.ServerID != b.identity.ServerID {
		o.Replicated = false // the server has only the definitions
	}
	if !b.isCopy() {
		o.Removed = b.Server.removed
	}
	return o
}

// isCopy reports whether the binlog comes from another place than the server.
func (b *opened) isCopy() bool { return b.Archive != nil || len(b.Paths) > 0 }

// catchUp implements search.Searcher.CatchUp. Files can be those that the server is writing.
func (b *opened) catchUp(context.Context) error {
	if b.Server == nil {
		return nil
	}
	return b.refresh()
}

// unseen implements search.Searcher.Unseen. A busy server is always ahead of an archive, so it is enough that the
// archive has all from before the command began.
func (b *opened) unseen(ctx context.Context) string {
	switch {
	case !b.isCopy(), b.Archive != nil && b.Horizon.Current():
		return ""
	case b.Server == nil && b.Archive != nil:
		return b.Horizon.String()
	case b.Server == nil:
		return ""
	}
	why := b.behindServer(ctx)
	if why != "" && b.Archive != nil {
		return b.Horizon.String() + ". " + b.Horizon.WhyBehind()
	}
	return why
}

// behindServer says why a copy of the binlog may lack transactions of the server, or returns "".
func (b *opened) behindServer(ctx context.Context) string {
	end, unknown := b.Server.end(ctx, b.identity.Version)
	has, noGTIDs := b.Server.GTIDs(ctx)
	if err := b.refresh(); err != nil {
		return err.Error()
	}
	st := b.Binlog.Brief()
	same := st.Source.ServerID == b.identity.ServerID
	logsGTIDs := has.Executed.IsMaria() || has.Variables["gtid_mode"] == "ON" && !has.Executed.IsEmpty()
	switch {
	case same && unknown == nil && end.File != "" && !end.After(st.SourceEnd):
		return ""
	case noGTIDs == nil && logsGTIDs && has.Errant(st.Executed).IsEmpty():
		return ""
	case !same:
		return fmt.Sprintf("this binlog is from server_id %d, but the server has server_id %d", st.Source.ServerID,
			b.identity.ServerID)
	case unknown != nil:
		return fmt.Sprintf("this binlog ends at %s, and the server's position is unknown: %v", st.SourceEnd, unknown)
	}
	return fmt.Sprintf("this binlog ends at %s, but the server is at %s", st.SourceEnd, end)
}

// lacks implements search.Searcher.Lacks. An old archive lacks nothing if its source has written nothing since.
func (b *opened) lacks(ctx context.Context, since, until time.Time) string {
	ofSource := b.Server != nil && b.Binlog.Brief().Source.ServerID == b.identity.ServerID
	if b.Horizon.Covers(since, until) || ofSource && b.behindServer(ctx) == "" {
		return ""
	}
	return "the newest transactions may be missing: " + b.Horizon.String() + ". " + b.Horizon.WhyBehind() +
		". To read later ones from a node or from --server, leave out --archive. If you expect this end, add " +
		"--accept-archive-end"
}

func (b *opened) refresh() error {
	if b.files == nil {
		return nil
	}
	if err := b.files.Refresh(); err != nil {
		return behindError{err}
	}
	return nil
}

// behindError counts as search.ErrBehind, without its text.
type behindError struct{ error }

func (behindError) Is(target error) bool { return target == search.ErrBehind }

// room implements undo.Undoer.Room.
func room() error {
	space, err := (vfs.OS{}).Space(os.TempDir())
	if err == nil && space.Free < min(space.Total/20, diskReserve) {
		return &undo.Refusal{
			Why:  os.TempDir() + " has too little space for a temporary copy of the rows",
			Next: "set TMPDIR to another directory",
		}
	}
	return err
}
