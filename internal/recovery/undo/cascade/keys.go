package cascade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
)

// The rules that change child rows. InnoDB treats SET DEFAULT like RESTRICT.
const cascade, setNull = "CASCADE", "SET NULL"

func acts(rule string) bool { return rule == cascade || rule == setNull }

// keys has the tables that cascades can reach, as the scratch server defines them.
type keys map[lexer.TableName]*node

// node is a table.
type node struct {
	*schema.Table
	// children has the foreign keys that refer to it from the other nodes, and from itself.
	children []*link
	// rank is higher than that of the table's parents, except in a cycle.
	rank int
}

func (n *node) String() string { return n.Schema + "." + n.Name }
func (n *node) sql() string    { return lexer.QuoteName(n.Schema) + "." + lexer.QuoteName(n.Name) }

// column returns the index of a column, or -1.
func (n *node) column(name string) int {
	return slices.IndexFunc(n.Columns, func(c schema.Column) bool { return strings.EqualFold(c.Name, name) })
}

// link is a foreign key.
type link struct {
	schema.ForeignKey
	child *node
	// referred has the indexes of ParentColumns, and referring those of Columns. matches compares each pair.
	referred, referring []int
	matches             []match
}

// rule returns what the key does to the children of a changed parent.
func (l *link) rule(c rows.Change) string {
	if c == rows.Delete {
		return l.OnDelete
	}
	return l.OnUpdate
}

// readKeys reads some tables, and all that their cascades can reach. It leaves out those that were created later.
func readKeys(ctx context.Context, c mysqlctl.Conn, names []lexer.TableName) (keys, error) {
	ctx = schema.WithSharedScans(ctx) // those of the caller are about the source
	k := keys{}
	for queue := slices.Clone(names); len(queue) > 0; queue = queue[1:] {
		if k[queue[0]] != nil {
			continue
		}
		t, err := schema.Read(ctx, c, queue[0].Schema, queue[0].Table)
		if errors.Is(err, schema.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		k[queue[0]] = &node{Table: t}
		for _, key := range t.Children {
			if acts(key.OnDelete) || acts(key.OnUpdate) {
				queue = append(queue, lexer.TableName{Schema: key.Schema, Table: key.Table})
			}
		}
	}
	return k, k.connect()
}

func (k keys) names() (names []lexer.TableName) {
	for name := range k {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b lexer.TableName) int { return strings.Compare(k[a].sql(), k[b].sql()) })
	return names
}

// connect sets the children and the ranks.
func (k keys) connect() error {
	for _, n := range k {
		for _, key := range n.Children {
			l := &link{ForeignKey: key, child: k[lexer.TableName{Schema: key.Schema, Table: key.Table}]}
			if l.child == nil {
				continue
			}
			for i, name := range key.ParentColumns {
				parent, child := n.column(name), l.child.column(key.Columns[i])
				if parent < 0 || child < 0 {
					return fmt.Errorf("the foreign key %s names a column that %s or %s lacks", key.Name, n, l.child)
				}
				l.referred, l.referring = append(l.referred, parent), append(l.referring, child)
				l.matches = append(l.matches, matchOf(&n.Columns[parent], &l.child.Columns[child]))
			}
			n.children = append(n.children, l)
		}
	}
	next, seen := len(k), map[*node]bool{}
	var visit func(*node)
	visit = func(n *node) {
		if seen[n] {
			return
		}
		seen[n] = true
		for _, l := range n.children {
			visit(l.child)
		}
		n.rank, next = next, next-1
	}
	for _, name := range k.names() {
		visit(k[name])
	}
	return nil
}

// dropTriggers removes the triggers of the tables, because a cascade fires none.
func (k keys) dropTriggers(ctx context.Context, c mysqlctl.Conn) error {
	for _, n := range k {
		for _, t := range n.Triggers {
			name := lexer.QuoteName(n.Schema) + "." + lexer.QuoteName(t.Name)
			if _, err := c.Exec(ctx, "DROP TRIGGER IF EXISTS "+name); err != nil {
				return err
			}
		}
	}
	return nil
}

// paths describes what a kind of change in a table can do to other rows.
type paths struct {
	deleted map[*node]bool
	// deleting and nulling have the foreign keys that can delete rows, and that can set columns to NULL.
	deleting, nulling []*link
}

func pathsFrom(n *node, c rows.Change) *paths {
	p := &paths{deleted: map[*node]bool{}}
	if c == rows.Delete {
		p.delete(n)
		return p
	}
	for _, l := range n.children {
		if l.OnUpdate == setNull { // CASCADE means a changed key, which is refused
			p.null(l)
		}
	}
	return p
}

func (p *paths) delete(n *node) {
	if p.deleted[n] {
		return
	}
	p.deleted[n] = true
	for _, l := range n.children {
		switch l.OnDelete {
		case cascade:
			p.deleting = append(p.deleting, l)
			p.delete(l.child)
		case setNull:
			p.null(l)
		}
	}
}

func (p *paths) null(l *link) {
	if slices.Contains(p.nulling, l) {
		return
	}
	p.nulling = append(p.nulling, l)
	for _, next := range l.followers() {
		p.null(next)
	}
}

// followers returns the foreign keys that act when this one sets its columns to NULL.
func (l *link) followers() []*link {
	return slices.DeleteFunc(slices.Clone(l.child.children), func(next *link) bool {
		return !acts(next.OnUpdate) || !overlap(l.Columns, next.ParentColumns)
	})
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return strings.EqualFold(x, y) })
	})
}

// updates reports whether rows of a table can be set to NULL.
func (p *paths) updates(n *node) bool {
	return slices.ContainsFunc(p.nulling, func(l *link) bool { return l.child == n })
}

// rivals returns two foreign keys whose result depends on the order in which InnoDB runs them, or nil. A row that the
// first one has set to NULL no longer matches the second one, or takes its children out of the way of a delete.
func (p *paths) rivals() (first, second *link) {
	for _, l := range p.nulling {
		for _, other := range slices.Concat(p.deleting, p.nulling) {
			same := other.OnDelete == setNull && l.OnDelete == setNull && slices.Equal(l.Columns, other.Columns)
			if other != l && other.child == l.child && overlap(l.Columns, other.Columns) && !same {
				return l, other
			}
		}
		if next := l.followers(); len(next) > 0 && p.deleted[l.child] {
			return l, next[0]
		}
	}
	return nil, nil
}
