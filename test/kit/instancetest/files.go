package instancetest

import "strings"

// files answers the queries of instance.Files.
func (s *Server) files(sql string) (columns []string, rows [][]string) {
	switch {
	case strings.Contains(sql, "SUM(file_size)"):
		return row("spaces bytes", "1", "1")
	case strings.HasPrefix(sql, "SELECT file_name FROM"), strings.HasPrefix(sql, "SELECT filename FROM"):
		return column(s.Outside)
	case strings.HasPrefix(sql, "SELECT name FROM information_schema.innodb_tablespaces"):
		return column(s.Encrypted)
	case strings.Contains(sql, "plugin_library AS file"):
		return pairs("name file", s.Libraries, func(string) bool { return true })
	}
	return s.locks(sql)
}
