package rows

import (
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/charset"
)

// Fields of the optional metadata (Table_map_event::Optional_metadata_field_type).
const (
	metaSigned               = 1
	metaDefaultCharset       = 2
	metaColumnCharset        = 3
	metaNames                = 4
	metaSetMembers           = 5
	metaEnumMembers          = 6
	metaKey                  = 8
	metaKeyWithPrefix        = 9
	metaMemberDefaultCharset = 10
	metaMemberColumnCharset  = 11
	metaVisibility           = 12
	metaDimensions           = 13
)

// optional reads what a source adds since MySQL 8.0 and MariaDB 10.5. It ignores unknown fields, repeated
// ones, and those that do not match the columns.
func (t *Table) optional(r *binlog.Reader) {
	var seen [256]bool
	for len(r.Rest) > 0 {
		field := r.Uint(1)
		v := binlog.Reader{Rest: r.Bytes(r.Lenenc())}
		if r.Bad || seen[field] {
			continue
		}
		seen[field] = true
		switch field {
		case metaSigned:
			signs(t.where((*Column).numeric), v.Rest)
		case metaDefaultCharset:
			defaultCharsets(t.where(t.hasCharset), &v)
		case metaColumnCharset:
			columnCharsets(t.where(t.hasCharset), &v)
		case metaMemberDefaultCharset:
			defaultCharsets(t.where(hasMembers), &v)
		case metaMemberColumnCharset:
			columnCharsets(t.where(hasMembers), &v)
		case metaNames:
			t.names(&v)
		case metaSetMembers:
			t.members(TypeSet, &v)
		case metaEnumMembers:
			t.members(TypeEnum, &v)
		case metaKey, metaKeyWithPrefix:
			t.key(&v, field == metaKeyWithPrefix)
		case metaVisibility:
			for i := range min(len(t.Columns), 8*len(v.Rest)) {
				t.Columns[i].Invisible = !t.MariaDB && !hasHigh(v.Rest, i)
			}
		}
	}
}

// hasHigh is like has, for a bitmap that begins with the high bit of each byte.
func hasHigh(bits []byte, n int) bool { return bits[n/8]&(0x80>>(n%8)) != 0 }

// where returns the columns for which a field has a value.
func (t *Table) where(wanted func(*Column) bool) []*Column {
	out := make([]*Column, 0, len(t.Columns))
	for i := range t.Columns {
		if wanted(&t.Columns[i]) {
			out = append(out, &t.Columns[i])
		}
	}
	return out
}

// hasCharset reports whether a column counts in the fields with character sets. MySQL also counts VECTOR,
// and MariaDB the spatial types.
func (t *Table) hasCharset(c *Column) bool {
	return c.textual() || c.Type == TypeVector || c.Type == TypeGeometry && t.MariaDB
}

func hasMembers(c *Column) bool { return c.Type == TypeEnum || c.Type == TypeSet }

func signs(columns []*Column, bits []byte) {
	if len(bits) != (len(columns)+7)/8 {
		return
	}
	for i, c := range columns {
		c.Sign = Signed
		if hasHigh(bits, i) {
			c.Sign = Unsigned
		}
	}
}

// defaultCharsets reads the most common collation, and then pairs of an index and another collation.
func defaultCharsets(columns []*Column, r *binlog.Reader) {
	setCollation(r.Lenenc(), columns...)
	for len(r.Rest) > 0 && !r.Bad {
		i, collation := r.Lenenc(), r.Lenenc()
		if i >= uint64(len(columns)) {
			r.Bad = true
			break
		}
		setCollation(collation, columns[i])
	}
	if r.Bad {
		setCollation(0, columns...)
	}
}

// columnCharsets reads one collation for each column.
func columnCharsets(columns []*Column, r *binlog.Reader) {
	for _, c := range columns {
		setCollation(r.Lenenc(), c)
	}
	if r.Bad || len(r.Rest) > 0 {
		setCollation(0, columns...)
	}
}

// setCollation sets the character set and the collation of columns. No collation has the number 0.
func setCollation(id uint64, columns ...*Column) {
	set, name := charset.ByCollation(id), charset.CollationName(id)
	for _, c := range columns {
		c.Charset, c.Collation = set, name
	}
}

func (t *Table) names(r *binlog.Reader) {
	for i := range t.Columns {
		t.Columns[i].Name = string(r.Bytes(r.Lenenc()))
	}
	if r.Bad {
		for i := range t.Columns {
			t.Columns[i].Name = ""
		}
	}
}

func (t *Table) members(kind Type, r *binlog.Reader) {
	const maxMembers = 1<<16 - 1
	for _, c := range t.where(func(c *Column) bool { return c.Type == kind }) {
		n := r.Lenenc()
		if n > min(maxMembers, uint64(len(r.Rest))) {
			return
		}
		members := make([]string, n)
		for i := range members {
			members[i] = string(r.Bytes(r.Lenenc()))
		}
		if r.Bad {
			return
		}
		c.Members = members
	}
}

// key reads the index of each column of the primary key. With prefixes, a length follows each index.
func (t *Table) key(r *binlog.Reader, prefixes bool) {
	var key []int
	for len(r.Rest) > 0 {
		i := r.Lenenc()
		if prefixes {
			r.Lenenc()
		}
		if r.Bad || i >= uint64(len(t.Columns)) || len(key) == len(t.Columns) {
			return
		}
		key = append(key, int(i))
	}
	t.Key = key
}
