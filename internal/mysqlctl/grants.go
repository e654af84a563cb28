package mysqlctl

import (
	"context"
	"slices"
	"strings"
)

// MissingGrants returns which of the privileges in a list the account lacks.
func (c Conn) MissingGrants(ctx context.Context, list string) ([]string, error) {
	granted, err := c.rows(ctx, 1, `SELECT privilege_type FROM information_schema.user_privileges
		WHERE grantee = CONCAT('''', REPLACE(CURRENT_USER(), '@', '''@'''), '''')`)
	if err != nil {
		return nil, err
	}
	var missing []string
	for _, want := range strings.Split(list, ", ") {
		if !slices.ContainsFunc(granted, func(row [][]byte) bool { return string(row[0]) == want }) {
			missing = append(missing, want)
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	return c.missingInRoles(ctx, missing, "")
}

// Ungrantable returns which of the privileges in a list the account may not grant to others.
func (c Conn) Ungrantable(ctx context.Context, list string) ([]string, error) {
	return c.missingInRoles(ctx, strings.Split(list, ", "), " WITH GRANT OPTION")
}

// missingInRoles returns those privileges that the roles of the session do not have either.
// information_schema leaves roles out, and the first account at Amazon RDS has everything from one.
// Only the grants that contain option count.
func (c Conn) missingInRoles(ctx context.Context, missing []string, option string) ([]string, error) {
	lines, err := c.rows(ctx, 1, "SHOW GRANTS")
	if err != nil {
		return nil, err
	}
	for _, line := range lines {
		list, on, _ := strings.Cut(strings.TrimPrefix(string(line[0]), "GRANT "), " ON ")
		if !strings.HasPrefix(on, "*.* TO ") || !strings.Contains(on, option) {
			continue
		}
		if list == "ALL PRIVILEGES" && (c.MariaDB() || option != "") { // MySQL names each privilege since 8.0
			return nil, nil
		}
		for granted := range strings.SplitSeq(list, ",") {
			missing = slices.DeleteFunc(missing, func(want string) bool { return want == strings.TrimSpace(granted) })
		}
	}
	return missing, nil
}
