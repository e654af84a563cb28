package schema

import (
	"regexp"
	"slices"
	"strings"
)

// grants has the lines of SHOW GRANTS. If in doubt, it denies a privilege. For example, it ignores grants on
// a pattern of schemas.
type grants []grant

type grant struct {
	revoked       bool // a partial revoke of MySQL
	privileges    []string
	schema, table string // "" means all
}

// grantLine matches the lines about whole tables. Names have double quotes with sql_mode=ANSI_QUOTES.
var grantLine = func() *regexp.Regexp {
	const name = "(\\*|`(?:[^`]|``)+`|\"(?:[^\"]|\"\")+\")"
	return regexp.MustCompile(`^(GRANT|REVOKE) ([A-Z_, ]+) ON ` + name + `\.` + name + ` (?:TO|FROM) `)
}()

func (g *grants) add(line string) {
	m := grantLine.FindStringSubmatch(line)
	if m == nil {
		return
	}
	privileges := strings.Split(strings.ReplaceAll(m[2], ", ", ","), ",")
	*g = append(*g, grant{m[1] == "REVOKE", privileges, unquote(m[3]), unquote(m[4])})
}

func unquote(name string) string {
	if name == "*" {
		return ""
	}
	quote := name[:1]
	return strings.ReplaceAll(name[1:len(name)-1], quote+quote, quote)
}

func (g grant) has(privilege string) bool {
	return slices.Contains(g.privileges, privilege) || slices.Contains(g.privileges, "ALL PRIVILEGES")
}

// everywhere reports whether the account has a privilege on all tables.
func (g grants) everywhere(privilege string) bool {
	return slices.ContainsFunc(g, func(x grant) bool { return x.has(privilege) && x.schema == "" }) &&
		!slices.ContainsFunc(g, func(x grant) bool { return x.has(privilege) && x.revoked })
}

// seesTriggers reports whether the account has TRIGGER on a table.
func (g grants) seesTriggers(schema, table string) (granted bool) {
	for _, x := range g {
		inSchema := x.schema == schema || x.table == "" && strings.ReplaceAll(x.schema, `\_`, "_") == schema
		if !x.has("TRIGGER") || x.schema != "" && !inSchema || x.table != "" && x.table != table {
			continue
		}
		if x.revoked {
			return false
		}
		granted = true
	}
	return granted
}
