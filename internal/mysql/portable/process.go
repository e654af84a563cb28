package portable

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/base/textfile"
	"kingbus/internal/mysql/service"
)

var effectiveUser = regexp.MustCompile(`(?m)^Uid:\s+\d+\s+(\d+)`)

// process returns how and when the server with these variables was started. The command has the user of the process,
// so a server cannot make root run a binary.
func process(variables map[string]string, mysqld string) (c service.Command, started time.Time, err error) {
	const advice = "--all reads the server's option files, so run it as root on the server's machine"
	if here, _ := os.Hostname(); here != variables["hostname"] {
		return c, started, fmt.Errorf("the server runs on %.100q, and this machine is %q: %s", variables["hostname"],
			here, advice)
	}
	file := variables["pid_file"]
	if !filepath.IsAbs(file) {
		file = filepath.Join(variables["datadir"], file)
	}
	info, err := os.Lstat(file)
	var text string
	if err == nil {
		text, err = textfile.Read(file, 100)
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(text))
	read := func(name string) string {
		content, failed := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
		err = cmp.Or(err, failed)
		return strings.TrimSuffix(string(content), "\x00")
	}
	line, environment := strings.Split(read("cmdline"), "\x00"), strings.Split(read("environ"), "\x00")
	uid := effectiveUser.FindStringSubmatch(read("status"))
	// The name of the binary can follow that of a loader.
	at := slices.IndexFunc(line, func(word string) bool {
		return strings.HasPrefix(filepath.Base(word), "mysqld") || strings.HasPrefix(filepath.Base(word), "mariadbd")
	})
	if err == nil && (at < 0 || uid == nil) {
		err = fmt.Errorf("%s names the process %d, which is neither mysqld nor mariadbd", file, pid)
	}
	// The server's user can put any process ID into the pid file, and this command runs that process's binary as its
	// user. So the file must belong to root, or to the user of that process.
	if err == nil {
		if writer := fmt.Sprint(info.Sys().(*syscall.Stat_t).Uid); writer != "0" && writer != uid[1] {
			err = fmt.Errorf("%s names the process %d, which belongs to another user than that file", file, pid)
		}
	}
	var owner *user.User
	if err == nil {
		owner, err = user.LookupId(uid[1])
	}
	if err != nil {
		return c, started, fmt.Errorf("find the process of the server: %w. %s", err, advice)
	}
	c = service.Command{Running: true, User: owner.Username, Binary: cmp.Or(mysqld, line[at]), Env: map[string]string{}}
	for _, word := range line[at+1:] {
		switch last := len(c.Args) - 1; {
		case strings.HasPrefix(word, "-"):
			c.Args = append(c.Args, word)
		case last >= 0 && !strings.Contains(c.Args[last], "="):
			c.Args[last] += "=" + word
		}
	}
	// The short options, such as -u and -P, belong to the machine.
	c.Args = slices.DeleteFunc(c.Args, func(arg string) bool { return !strings.HasPrefix(arg, "--") })
	for _, assignment := range environment {
		if name, value, _ := strings.Cut(assignment, "="); name == "HOME" || name == "LD_LIBRARY_PATH" ||
			strings.HasPrefix(name, "MYSQL_") || strings.HasPrefix(name, "MARIADB_") {
			c.Env[name] = value
		}
	}
	return c, info.ModTime(), nil
}
