package pages

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Encrypted reports whether a file is an encrypted tablespace or redo log. It reads only the first page, and
// nothing of other files. A server may not have written that page of its newest tablespaces yet.
func Encrypted(path string) (bool, error) {
	const (
		mysqlFlag   = 1 << 13            // FSP_FLAGS_MASK_ENCRYPTION
		mariaScheme = "s\x0e\x0cREt\x01" // CRYPT_MAGIC and CRYPT_SCHEME_1
		redoKeyAt   = 1024               // LOG_ENCRYPTION of MySQL. MariaDB sets the first bit of the file
	)
	name := filepath.Base(path)
	redo := name == "ib_logfile0" || strings.HasPrefix(name, "#ib_redo")
	if !redo && name != "ibdata1" && !tablespaceName.MatchString(name) {
		return false, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }() // only read
	read := func(size int) []byte {
		head := make([]byte, size)
		if _, err = f.ReadAt(head, 0); errors.Is(err, io.EOF) {
			err = nil
		}
		return head
	}
	head := read(redoKeyAt + 2)
	var s space
	switch {
	case err != nil:
		return false, err
	case redo:
		return head[0]&0x80 != 0 || string(head[redoKeyAt:]) == "lC", nil
	case s.open(head) != "":
		return false, nil
	case !s.full && word(head, flagsAt)&mysqlFlag != 0:
		return true, nil
	}
	head = read(s.size)
	return bytes.Contains(head, []byte(mariaScheme)), err
}
