package undo

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"

	"kingbus/internal/mysql/rows"
)

const (
	// maxClasses limits the memory of a census, and maxGroupList each list of a Group.
	maxClasses, maxGroupList = 512, 20
	// sizeGap is the factor between two sizes of transactions from which they are in different groups.
	sizeGap = 4
)

// census sorts the transactions that filters have matched into groups. Filters easily match the application's
// writes, too. Those mostly change other columns than the mistake, or far fewer rows.
type census struct {
	classes map[class]*Group
	// effects and rows describe the present transaction. last is the set of its previous update.
	effects []effect
	rows    uint64
	last    *columnSet
}

// class is what the transactions of a group have in common. Beyond maxClasses, only the size counts.
type class struct {
	changes string
	size    int // the number of bits of the row count
}

// effect is a kind of change in a table.
type effect struct {
	table   *table
	kind    rows.Change
	columns []int
}

// add adds a change to the present transaction.
func (s *census) add(c *change) {
	s.rows++
	t := c.shape.table
	i := slices.IndexFunc(s.effects, func(e effect) bool { return e.table == t && e.kind == c.kind })
	if i < 0 {
		i, s.effects = len(s.effects), append(s.effects, effect{table: t, kind: c.kind})
	}
	if c.columns == nil || c.columns == s.last {
		return
	}
	s.last = c.columns
	for _, column := range c.columns.written {
		// An ON UPDATE column changes or not by the clock.
		if e := &s.effects[i]; !t.def.Columns[column].OnUpdate && !slices.Contains(e.columns, column) {
			e.columns = append(e.columns, column)
		}
	}
}

// end ends the present transaction.
func (s *census) end(name string, connection uint32) {
	if s.rows == 0 {
		return
	}
	changes := make([]GroupChange, len(s.effects))
	for i, e := range s.effects {
		changes[i] = GroupChange{Table: e.table.String(), Kind: string(e.kind)}
		slices.Sort(e.columns)
		for _, column := range e.columns {
			changes[i].Columns = append(changes[i].Columns, e.table.def.Columns[column].Name)
		}
	}
	slices.SortFunc(changes, func(a, b GroupChange) int {
		return cmp.Or(strings.Compare(a.Table, b.Table), strings.Compare(a.Kind, b.Kind))
	})
	s.count(name, connection, s.rows, changes)
	s.effects, s.rows, s.last = s.effects[:0], 0, nil
}

// count adds a transaction with n rows to its class.
func (s *census) count(name string, connection uint32, n uint64, changes []GroupChange) {
	g := &Group{
		Changes: slices.Clone(changes[:min(len(changes), maxGroupList)]), Transactions: 1, Rows: n, MinRows: n,
		MaxRows: n, Names: []string{name}, Connection: connection,
	}
	key := class{fmt.Sprintf("%q", g.Changes), bits.Len64(n)}
	if s.classes[key] == nil && len(s.classes) >= maxClasses {
		key.changes, g.Changes = "", []GroupChange{}
	}
	if s.classes == nil {
		s.classes = map[class]*Group{}
	}
	if known := s.classes[key]; known != nil {
		known.merge(g)
	} else {
		s.classes[key] = g
	}
}

func (g *Group) merge(o *Group) {
	g.Transactions, g.Rows = g.Transactions+o.Transactions, g.Rows+o.Rows
	g.MinRows, g.MaxRows = min(g.MinRows, o.MinRows), max(g.MaxRows, o.MaxRows)
	if g.Connection != o.Connection {
		g.Connection = 0
	}
	if g.Transactions > maxGroupList {
		g.Names = nil
	} else {
		g.Names = append(g.Names, o.Names...)
	}
}

// groups returns the groups, by the size of their largest transactions. The sum of their rows would put the
// application first on a busy server.
func (s *census) groups() (list []Group) {
	keys := slices.SortedFunc(maps.Keys(s.classes), func(a, b class) int {
		return cmp.Or(strings.Compare(a.changes, b.changes), cmp.Compare(a.size, b.size))
	})
	for i, key := range keys {
		g := s.classes[key]
		if i > 0 && keys[i-1].changes == key.changes && g.MinRows < sizeGap*list[len(list)-1].MaxRows {
			list[len(list)-1].merge(g)
		} else {
			list = append(list, *g)
		}
	}
	slices.SortStableFunc(list, func(a, b Group) int {
		return cmp.Or(cmp.Compare(b.MaxRows, a.MaxRows), cmp.Compare(b.Rows, a.Rows))
	})
	return list
}

// unrelated reports whether there are several groups that are not known to come from one session.
func unrelated(groups []Group) bool {
	other := func(g Group) bool { return g.Connection == 0 || g.Connection != groups[0].Connection }
	return len(groups) > 1 && slices.ContainsFunc(groups, other)
}

// lifetime is the time from a server's start to its stop. A connection ID is unique only within it.
type lifetime struct {
	server uint32
	starts int
}

// checkLifetime adds a doubt if the IDs in a request may have selected the present transaction by chance.
func (c *collector) checkLifetime() {
	now := lifetime{c.tx.ServerID, c.in.Starts()}
	if c.plan.Transactions == 1 {
		c.lifetime = now
	}
	if len(c.req.Connections) > 0 && now != c.lifetime {
		c.doubt(DoubtConnection, "the transactions are from several servers, or from before and after a restart. "+
			"There, the same connection ID stands for different sessions, so check --since and --until")
	}
}

// planGroups adds the groups to the plan.
func (r *reverser) planGroups() {
	groups := r.census.groups()
	r.plan.Groups = groups[:min(len(groups), maxListed)]
	r.plan.Unrelated = len(r.req.Connections) == 0 && unrelated(groups) // one session does many different things
	if r.plan.Unrelated {
		r.doubt(DoubtGroups, "the filters match %d groups of transactions that look unrelated, so the script may "+
			"also undo good writes", len(groups))
	}
}
