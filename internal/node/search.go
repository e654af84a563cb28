package node

import (
	"context"
	"fmt"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/search"
)

const (
	// catchUpTime limits each step of catchUp.
	catchUpTime = 3 * time.Second
	// defineTime limits the reading of a table's definition.
	defineTime = 10 * time.Second
)

func (n *Node) searcher() *search.Searcher {
	return &search.Searcher{
		Binlog: n.binlog, Define: n.define, Spell: n.spell, ForeignKeys: n.foreignKeys, CatchUp: n.catchUp,
		Commits: n.binlog.Stream.Transactions, Memory: n.memory,
		Omits: func() search.Omissions {
			return search.Omissions{Filter: n.servers.Filters.Of(n.binlog.Brief().Source)}
		},
	}
}

// define implements search.Searcher.Define.
func (n *Node) define(ctx context.Context, database, name string) (t *schema.Table, err error) {
	ctx, cancel := context.WithTimeout(ctx, defineTime)
	defer cancel()
	err = n.logins.OnTables(ctx, func(q instance.Querier) error {
		t, err = schema.ReadColumns(ctx, q, database, name)
		return err
	})
	return t, err
}

// spell implements search.Searcher.Spell.
func (n *Node) spell(ctx context.Context, name string) (names []lexer.TableName, err error) {
	ctx, cancel := context.WithTimeout(ctx, defineTime)
	defer cancel()
	err = n.logins.OnTables(ctx, func(q instance.Querier) error {
		names, err = schema.Spellings(ctx, q, name)
		return err
	})
	return names, err
}

// foreignKeys implements search.Searcher.ForeignKeys.
func (n *Node) foreignKeys(ctx context.Context) (keys []schema.ForeignKey, err error) {
	ctx, cancel := context.WithTimeout(ctx, defineTime)
	defer cancel()
	err = n.logins.OnTables(ctx, func(q instance.Querier) error {
		keys, err = schema.ForeignKeys(ctx, q)
		return err
	})
	return keys, err
}

// catchUp implements search.Searcher.CatchUp.
func (n *Node) catchUp(ctx context.Context) error {
	step, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	if err := n.stream.CatchUp(step); err != nil {
		return fmt.Errorf("%w, or cannot confirm with a leader that it has them: %w", search.ErrBehind, err)
	}
	if n.following.Load().Source.Addr() == "" {
		return nil
	}
	lacks, err := n.compareWithSource(step)
	if err != nil {
		return err
	}
	limit := time.After(catchUpTime)
	for {
		changed := n.stream.Changed()
		missing := lacks()
		if missing == "" {
			return nil
		}
		select {
		case <-changed:
		case <-limit:
			return fmt.Errorf("%w: %s", search.ErrBehind, missing)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// compareWithSource asks the source how far it is. lacks says what this node still lacks of that, or
// returns "".
func (n *Node) compareWithSource(ctx context.Context) (lacks func() string, err error) {
	now, err := n.leader().Look(ctx)
	if err != nil {
		return nil, err
	}
	if now.GTIDMode == "ON" || now.Executed.IsMaria() {
		return func() string {
			if missing := now.Executed.Subtract(n.binlog.Brief().Executed); !missing.IsEmpty() {
				return fmt.Sprintf("the source has %d more", missing.Count())
			}
			return ""
		}, nil
	}
	var end binlog.Position
	err = n.logins.OnTables(ctx, func(q instance.Querier) (err error) {
		end, err = instance.BinlogEnd(ctx, q, n.stream.SourceVersion())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ask the source, which has no GTIDs, for its position: %w", err)
	}
	return func() string {
		if end.After(n.binlog.Brief().SourceEnd) {
			return "the source is at " + end.String()
		}
		return ""
	}, nil
}
