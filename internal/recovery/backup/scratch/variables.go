package scratch

import (
	"context"
	"fmt"
	"os"
	"strings"

	"kingbus/internal/base/budget"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// Variables of MariaDB's file_key_management.
const (
	KeyFileVariable     = "file_key_management_filename"
	KeyPasswordVariable = "file_key_management_filekey"
)

// InheritedOf returns the variables that a scratch server takes over.
func InheritedOf(variables map[string]string) map[string]string {
	options := map[string]string{}
	for _, name := range Inherited {
		if value, has := variables[name]; has {
			options[name] = value
		}
	}
	return options
}

// OwnBinlog is a base name that the original has not used.
const OwnBinlog = "kingbus-scratch-bin"

// BufferPool returns the option with which a recovery or a replay keeps that many bytes in memory, if it has room.
func BufferPool(bytes uint64) string {
	const least = 128 << 20
	pool := max(least, min(bytes, uint64(budget.Default(os.DirFS("/"))/2), freeMemory()/2))
	return fmt.Sprint("--innodb-buffer-pool-size=", pool/least*least)
}

// freeMemory returns how much memory other programs leave, such as a replica on the same machine. It returns 0
// if that is not known.
func freeMemory() uint64 {
	var kib uint64
	text, _ := os.ReadFile("/proc/meminfo")
	_, rest, _ := strings.Cut(string(text), "MemAvailable:")
	_, _ = fmt.Sscan(rest, &kib)
	return kib << 10
}

// NeededKeyring returns the name of the keyring in a server's directory, or "" if no data need it.
func NeededKeyring(ctx context.Context, c mysqlctl.Conn, dir string) (string, error) {
	name := Keyring(dir)
	if name != MariaKeyring {
		return name, nil
	}
	st, err := instance.Need(ctx, c, instance.Settings)
	if err != nil {
		return "", err
	}
	files, err := st.ReadStorage(ctx, c)
	if len(files.Encrypted) == 0 {
		name = ""
	}
	return name, err
}
