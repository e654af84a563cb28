package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/wire"
)

// This file finds the objects of a source that a replica lacks. It reads no rows. A first pass over both servers gives
// suspects, which lag or DDL may explain. A suspect counts only if the replica still differs after it has caught up,
// while the source shows the same definition before and after.

// Missing is what a replica lacks although it has caught up.
type Missing struct {
	// Names are tables and views as "db.table", columns as "db.table.column type", stored programs as "event db.name",
	// and keys as "db.table unique key (column)". They include the keys that only the replica has, because these can
	// stop it. More means that there may be others.
	Names []string
	More  bool
	// Tables are those to which the Names belong.
	Tables []string
	// Indexes are some of the other indexes that only one of the servers has.
	Indexes []string
	// Unseen are the kinds of stored programs that were not compared, because an account lacks a privilege.
	Unseen []string
	// Unknown is why not everything else was compared, or "". Hidden means that the cause is a missing privilege.
	Unknown string
	Hidden  bool
	// Changing means that DDL has hidden whether an object differs.
	Changing bool
	// Waited is the time that was spent in waiting for the servers to catch up.
	Waited time.Duration
}

// Complete reports whether the result is also evidence for what it does not name, apart from Unseen and More.
func (m Missing) Complete() bool { return m.Unknown == "" && !m.Changing }

const (
	// mostTables bounds the memory. tablesAtOnce is the size of a query for columns, and the limit for suspects.
	mostTables   = 100_000
	tablesAtOnce = 200
	// mostIndexed limits the suspects that differ only in other indexes.
	mostIndexed = 20
	// A table that is dropped and created in a loop can look stable at the source, so DDL there costs more rounds.
	quietRounds, busyRounds = 2, 12
	roundPause              = 50 * time.Millisecond
	// longestWait is the lag beyond which a replica has not caught up.
	longestWait = time.Minute
)

// MissingAt compares the definitions of the source's objects with those at a replica, within a time limit. Names come
// first, because columns and keys take much longer. The connections may be unusable afterwards.
func MissingAt(ctx context.Context, source, replica Conn, limit time.Duration) Missing {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	d := &definitions{source: source, replica: replica, until: time.Now().Add(limit / 2)}
	suspects, err := d.suspects(ctx)
	if err == nil && len(suspects) > 0 {
		err = d.confirm(ctx, suspects)
	}
	if err != nil {
		d.giveUp(ctx, err)
	} else if d.More && len(d.Names) == 0 {
		d.Unknown = "too many tables have changed meanwhile"
	}
	return d.Missing
}

// giveUp sets Unknown after an error.
func (d *definitions) giveUp(ctx context.Context, err error) {
	d.Unknown = err.Error()
	timedOut := ctx.Err() != nil || wire.IsCode(err, wire.ErQueryTimeout, wire.ErStatementTimeout)
	if timedOut && !errors.Is(err, errBehind) {
		d.Unknown = "the servers have not listed them in time"
	}
}

var errBehind = errors.New("some differ, but it has not caught up with the source")

// definitions is one run of MissingAt.
type definitions struct {
	source, replica Conn
	// until is when the search for suspects ends, so that there is time to confirm them.
	until time.Time
	// fold means that a server ignores the case of names.
	fold bool
	// programs are those that both accounts see. With noRules, one does not see what foreign keys do. With noProcess,
	// one lacks that privilege.
	programs           []program
	noRules, noProcess bool
	Missing
}

// key returns the form of an object in which both servers have the same name.
func (d *definitions) key(o object) object {
	if d.fold {
		o.Schema, o.on = strings.ToLower(o.Schema), strings.ToLower(o.on)
	}
	if d.fold || o.kind != "" {
		o.Name = strings.ToLower(o.Name)
	}
	return o
}

// open finds out what the accounts can see.
func (d *definitions) open(ctx context.Context) error {
	d.programs = slices.Clone(programs)
	for i, c := range []Conn{d.source, d.replica} {
		s, err := Read(ctx, c, Settings|Privileges)
		if err != nil {
			return err
		}
		if d.Hidden = !s.Grants.SeesTables(); d.Hidden { // its lists would be incomplete, without an error
			return fmt.Errorf("the account %s lacks REFERENCES ON *.* at the %s", s.Account,
				[]string{"source", "replica"}[i])
		}
		d.fold = d.fold || s.Variables["lower_case_table_names"] != "0"
		d.noRules = d.noRules || !s.Grants.SeesForeignKeys(c.MariaDB())
		d.noProcess = d.noProcess || len(s.Grants.Missing("PROCESS")) > 0
		d.programs = slices.DeleteFunc(d.programs, func(p program) bool { return !p.visible(s) })
	}
	for _, p := range programs {
		if !slices.Contains(d.programs, p) {
			d.Unseen = append(d.Unseen, p.view)
		}
	}
	return nil
}

// split lists objects at both servers. It returns those of the source that the replica lacks, and the others.
func (d *definitions) split(list func(Conn) ([]object, error)) (lacking, both []object, _ error) {
	want, err := list(d.source)
	if err != nil {
		return nil, nil, err
	}
	got, err := list(d.replica)
	if err != nil {
		return nil, nil, err
	}
	has := make(map[object]bool, len(got))
	for _, o := range got {
		has[d.key(o)] = true
	}
	both = slices.DeleteFunc(want, func(o object) bool {
		if !has[d.key(o)] {
			lacking = append(lacking, o)
		}
		return !has[d.key(o)]
	})
	return lacking, both, nil
}

// suspects returns objects that differ now.
func (d *definitions) suspects(ctx context.Context) ([]object, error) {
	if err := d.open(ctx); err != nil {
		return nil, err
	}
	suspects, both, err := d.split(func(c Conn) ([]object, error) {
		return listTables(ctx, c, "table_schema NOT IN "+SystemSchemas)
	})
	if err != nil {
		return nil, err
	}
	early, cancel := context.WithDeadline(ctx, d.until)
	defer cancel()
	for _, p := range d.programs {
		lacking, _, err := d.split(func(c Conn) ([]object, error) { return p.list(ctx, c, timedSelect(early, c), nil) })
		if err != nil { // the suspects so far still count
			d.giveUp(ctx, err)
		}
		suspects = append(suspects, lacking...)
	}
	var indexed []object
	childless := d.childless(ctx)
	for done := 0; done < len(both) && len(suspects) <= tablesAtOnce; done += tablesAtOnce {
		if time.Now().After(d.until) {
			d.Unknown = fmt.Sprintf("the time was enough for all names, but only for the columns and keys of %d of %d "+
				"tables", done, len(both))
			break
		}
		differing, others, err := d.differing(ctx, both[done:min(done+tablesAtOnce, len(both))], childless)
		if err != nil {
			d.giveUp(ctx, err)
			break
		}
		suspects, indexed = append(suspects, differing...), append(indexed, others...)
	}
	d.More = len(suspects) > tablesAtOnce
	return slices.Concat(suspects[:min(len(suspects), tablesAtOnce)], indexed[:min(len(indexed), mostIndexed)]), nil
}

// differing returns the tables that differ in their columns or keys now, and those that differ only in other indexes.
// It omits views, because each version derives their types in its own way.
func (d *definitions) differing(
	ctx context.Context, tables []object, childless func(object) bool,
) (suspects, indexed []object, _ error) {
	children := slices.DeleteFunc(slices.Clone(tables), childless)
	want, err := d.describe(ctx, d.source, tables, children)
	if err != nil {
		return nil, nil, err
	}
	got, err := d.describe(ctx, d.replica, tables, children)
	for _, t := range tables {
		if names, indexes := d.lacks(t, want, got); names != nil {
			suspects = append(suspects, t)
		} else if indexes != nil {
			indexed = append(indexed, t)
		}
	}
	if err != nil || len(suspects) == 0 {
		return nil, indexed, err
	}
	views, err := listTables(ctx, d.source, among("table_schema", suspects)+" AND table_type = 'VIEW'")
	return slices.DeleteFunc(suspects, func(t object) bool { return slices.Contains(views, t) }), indexed, err
}

// confirm adds to the result what lag and DDL do not explain.
func (d *definitions) confirm(ctx context.Context, suspects []object) error {
	describe := func(c Conn) (described, error) {
		return d.describe(ctx, c, suspects, slices.DeleteFunc(slices.Clone(suspects), func(o object) bool {
			return o.kind != ""
		}))
	}
	ddl, err := CountDDL(ctx, d.source)
	if err != nil {
		return err
	}
	want, err := describe(d.source)
	if err != nil {
		return err
	}
	var got described
	for round, rounds := 1, quietRounds; round <= rounds; round++ {
		if err := d.await(ctx, d.catchUp); err != nil {
			return err
		}
		if got, err = describe(d.replica); err != nil {
			return err
		}
		if err := d.await(ctx, d.fence); err != nil {
			return err
		}
		after, err := describe(d.source)
		if err != nil {
			return err
		}
		suspects = slices.DeleteFunc(suspects, func(o object) bool {
			names, indexes := d.lacks(o, want, got)
			changed := !want[d.key(o)].equal(after[d.key(o)])
			d.Changing = d.Changing || changed && names != nil && after[d.key(o)] != nil
			return changed || names == nil && indexes == nil
		})
		now, err := CountDDL(ctx, d.source)
		if err != nil || len(suspects) == 0 {
			return err
		}
		if !maps.Equal(ddl.counters, now.counters) {
			rounds = busyRounds
		}
	}
	for _, o := range suspects {
		names, indexes := d.lacks(o, want, got)
		d.Names, d.Indexes = append(d.Names, names...), append(d.Indexes, indexes...)
		switch {
		case names != nil && o.kind == "":
			d.Tables = append(d.Tables, o.String())
		case o.on != "":
			d.Tables = append(d.Tables, o.Schema+"."+o.on)
		}
	}
	return nil
}

// lacks returns the Missing.Names and the Missing.Indexes of an object.
func (d *definitions) lacks(o object, want, got described) (names, indexes []string) {
	name, wanted, has := o.String(), want[d.key(o)], got[d.key(o)]
	switch {
	case wanted == nil:
		return nil, nil
	case has == nil:
		return []string{name}, nil
	}
	for column, typ := range wanted.columns {
		if has.columns[column] != typ {
			names = append(names, name+"."+column+" "+typ)
		}
	}
	slices.Sort(names)
	only := func(a, b map[string]bool, suffix string) (texts []string) {
		for _, key := range slices.Sorted(maps.Keys(a)) {
			if !b[key] {
				texts = append(texts, name+" "+key+suffix)
			}
		}
		return texts
	}
	const extra = " that only the replica has"
	return slices.Concat(names, only(wanted.keys, has.keys, ""), only(has.keys, wanted.keys, extra)),
		slices.Concat(only(wanted.indexes, has.indexes, ""), only(has.indexes, wanted.indexes, extra))
}

// await polls a condition, which begin returns after it has read the goal.
func (d *definitions) await(ctx context.Context, begin func(context.Context) (func() (bool, error), error)) error {
	began := time.Now()
	defer func() { d.Waited += time.Since(began) }()
	reached, err := begin(ctx)
	for done := false; err == nil; {
		if done, err = reached(); done && err == nil {
			return nil
		}
		if !notify.Pause(ctx, roundPause/2+time.Since(began)/8) || time.Since(began) > longestWait {
			return errBehind
		}
	}
	return err
}

// catchUp returns the condition that the replica has the transactions that the source has now.
func (d *definitions) catchUp(ctx context.Context) (func() (bool, error), error) {
	source, err := Read(ctx, d.source, GTIDs)
	if err == nil && source.Executed.IsEmpty() {
		err = errBehind // without GTIDs, nothing shows that
	}
	return func() (bool, error) {
		replica, err := Read(ctx, d.replica, GTIDs)
		return replica.Lacks(source.Executed).IsEmpty(), err
	}, err
}

// fence returns the condition that the source shows all that the replica has now. With semi-sync, a MySQL sends DDL
// first, and shows it only after the acknowledgement.
func (d *definitions) fence(ctx context.Context) (func() (bool, error), error) {
	replica, err := Read(ctx, d.replica, GTIDs)
	notify.Pause(ctx, roundPause)
	return func() (bool, error) {
		if d.source.MariaDB() {
			return true, nil
		}
		v, err := Row(ctx, d.source, "SELECT @@GLOBAL.gtid_owned AS owned")
		return ParseOwned(v["owned"]).Intersect(replica.Executed).IsEmpty(), err
	}, err
}
