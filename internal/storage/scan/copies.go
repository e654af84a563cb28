package scan

import (
	"crypto/sha256"
	"fmt"
)

// RestorePrefix begins the names that RestoreCopy returns.
const RestorePrefix = "_kingbus_restore_"

// RestoreCopy returns the name under which `restore table` fills a table. The binlog has the rows under it.
func RestoreCopy(table string) string {
	return fmt.Sprintf("%s%.6x", RestorePrefix, sha256.Sum256([]byte(table)))
}

// CopyNames returns the names of the copies that gh-ost, pt-online-schema-change and `restore table` fill, and then
// give the name of a table.
func CopyNames(table string) []string {
	return []string{"_" + table + "_gho", "_" + table + "_new", RestoreCopy(table)}
}
