package restorer

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"

	"kingbus/internal/recovery/backup/scratch"
)

// writeUpgradeInfo gives a MariaDB's directory the file with the version of its system tables. Without that file,
// Debian runs mariadb-upgrade at the start, which checks all tables, and fails on a fenced server.
//
// mariadb-backup omits the file, and often only root can read the original. So the version is taken from the
// definition of mysql.proc, which each upgrade rewrites. Tables of an older series still get their upgrade.
func writeUpgradeInfo(dir string, owner scratch.Owner) error {
	const before11, since11 = "mysql_upgrade_info", "mariadb_upgrade_info"
	const table, versionAt = "mysql/proc.frm", 51
	if !scratch.HasFile(dir, table) || scratch.HasFile(dir, before11) || scratch.HasFile(dir, since11) {
		return nil
	}
	head, err := scratch.FileHead(filepath.Join(dir, table), versionAt+4)
	n := binary.LittleEndian.Uint32(head[versionAt:])
	if err != nil || !bytes.HasPrefix(head, []byte{0xfe, 1}) || n < 10_00_00 || n > 99_99_99 {
		return err
	}
	name := since11
	if n < 11_00_00 {
		name = before11
	}
	return owner.WriteFile(filepath.Join(dir, name), fmt.Sprintf("%d.%d.%d-MariaDB", n/10000, n/100%100, n%100))
}
