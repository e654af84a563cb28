package instance

import (
	"regexp"
	"slices"
	"strings"
)

// tableFilters are the filters that Replicates understands.
var tableFilters = []string{
	"Replicate_Do_DB", "Replicate_Ignore_DB", "Replicate_Do_Table", "Replicate_Ignore_Table",
	"Replicate_Wild_Do_Table", "Replicate_Wild_Ignore_Table",
}

// FiltersOnlyTables reports whether Replicates knows all that the channel leaves out.
func (c Channel) FiltersOnlyTables() bool {
	return !slices.ContainsFunc(c.Filters(), func(filter string) bool {
		name, _, _ := strings.Cut(filter, " = ")
		return !slices.Contains(tableFilters, name)
	})
}

// Replicates reports whether the filters of the channel let it apply the rows events of a table. It has the order of
// the server: first the databases, then the names of tables, and then their patterns.
func (c Channel) Replicates(schema, table string) bool {
	has := func(filter, name string) bool { return slices.Contains(strings.Split(c[filter], ","), name) }
	name := schema + "." + table
	matches := func(filter string) bool {
		return c[filter] != "" && slices.ContainsFunc(strings.Split(c[filter], ","), func(pattern string) bool {
			return like(pattern, name)
		})
	}
	switch {
	case c["Replicate_Do_DB"] != "" && !has("Replicate_Do_DB", schema):
		return false
	case c["Replicate_Do_DB"] == "" && has("Replicate_Ignore_DB", schema):
		return false
	case has("Replicate_Do_Table", name):
		return true
	case has("Replicate_Ignore_Table", name):
		return false
	case matches("Replicate_Wild_Do_Table"):
		return true
	}
	return !matches("Replicate_Wild_Ignore_Table") && c["Replicate_Do_Table"]+c["Replicate_Wild_Do_Table"] == ""
}

var likeParts = regexp.MustCompile(`(?s)\\.|.`)

// like reports whether a name matches a pattern of the operator LIKE.
func like(pattern, name string) bool {
	expression := likeParts.ReplaceAllStringFunc(pattern, func(part string) string {
		switch part {
		case "%":
			return ".*"
		case "_":
			return "."
		}
		return regexp.QuoteMeta(strings.TrimPrefix(part, `\`))
	})
	matched, _ := regexp.MatchString("(?s)^"+expression+"$", name) // only invalid UTF-8 fails
	return matched
}
