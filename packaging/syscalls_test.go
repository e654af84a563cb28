package packaging

import (
	"go/build"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
)

// TestSystemCalls: the units allow each system call that the code names. `make deb-check` covers the calls of
// Go's runtime, of libraries, of a hook and of the scratch server.
func TestSystemCalls(t *testing.T) {
	need.NoRace(t)
	need.Servers(t)
	analyze := need.Program(t, "systemd-analyze")
	product.TrackCode(t)
	product.Track(t, "packaging")
	listed, err := command(t, nil, analyze, "syscall-filter")
	if err != nil {
		t.Fatalf("%v: %s", err, listed)
	}
	groups := parseGroups(listed)
	node, backup := groups.allowedBy(t, "kingbus.service"), groups.allowedBy(t, "kingbus-backup.service")
	if node["mount"] || !node["read"] {
		t.Fatalf("kingbus.service allows %v", node)
	}
	calls := namedCalls(t)
	if len(calls) == 0 {
		t.Fatal("no calls were found")
	}
	for _, c := range calls {
		// A node starts no scratch server, and only an operator runs `kingbus recover --init`.
		inNode := !strings.Contains(c.file, "/scratch/") && !strings.HasSuffix(c.file, "/repair/recoverinit.go")
		if !backup[c.name] || inNode && !node[c.name] {
			t.Errorf("%s calls %s: add it to the unit's SystemCallFilter, or its real name to wrappers", c.file, c.name)
		}
	}
}

// callGroups has the members of systemd's groups of system calls.
type callGroups map[string][]string

func parseGroups(listed string) callGroups {
	groups, group := callGroups{}, ""
	for line := range strings.Lines(listed) {
		switch word := strings.TrimSpace(line); {
		case line[0] == '@':
			group = word
		case line[0] == ' ' && !strings.HasPrefix(word, "#"):
			groups[group] = append(groups[group], word)
		}
	}
	return groups
}

func (g callGroups) expand(names ...string) map[string]bool {
	calls := map[string]bool{}
	for _, name := range names {
		calls[plainName(name)] = true
		maps.Copy(calls, g.expand(g[name]...))
	}
	return calls
}

// allowedBy returns the calls that a unit's SystemCallFilter allows.
func (g callGroups) allowedBy(t *testing.T, unit string) map[string]bool {
	t.Helper()
	text, err := os.ReadFile(unit)
	if err != nil {
		t.Fatal(err)
	}
	allowed := g.expand("@known")
	for i, line := range regexp.MustCompile(`(?m)^SystemCallFilter=(~?)(.*)`).FindAllStringSubmatch(string(text), -1) {
		allows := line[1] == ""
		if i == 0 && allows {
			clear(allowed)
		}
		for name := range g.expand(strings.Fields(line[2])...) {
			allowed[name] = allows
		}
	}
	return allowed
}

// plainName gives EpollWait and epoll_wait the same name.
func plainName(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }

var (
	namedCall = regexp.MustCompile(`\b(?:unix|syscall)\.(?:SYS_(\w+)|([A-Z][a-z]\w*)\()`)
	// noCall matches conversions, and functions whose argument names the call.
	noCall = regexp.MustCompile(`^((raw|allthreads)?syscall.*|errno|signal|nsecto.*|.*fromstring|getpagesize)$`)
	// wrappers has the system call of the functions whose names begin with the key.
	wrappers = map[string]string{
		"fadvise": "fadvise64", "fcntl": "fcntl", "forkexec": "execve", "getsockopt": "getsockopt", "ioctl": "ioctl",
		"pread": "pread64", "pwrite": "pwrite64", "setrlimit": "prlimit64", "setsockopt": "setsockopt",
		"setnonblock": "fcntl", "closeonexec": "fcntl", "prctl": "prctl",
	}
)

type systemCall struct{ file, name string }

// namedCalls returns the system calls in the code for Linux.
func namedCalls(t *testing.T) (calls []systemCall) {
	t.Helper()
	linux := build.Default
	linux.GOOS = "linux"
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		if built, err := linux.MatchFile(filepath.Split(path)); !built {
			return err
		}
		text, err := os.ReadFile(path)
		for _, found := range namedCall.FindAllStringSubmatch(string(text), -1) {
			name := plainName(found[1] + found[2])
			for prefix, call := range wrappers {
				if found[2] != "" && strings.HasPrefix(name, prefix) {
					name = call
				}
			}
			if !noCall.MatchString(name) {
				calls = append(calls, systemCall{path, name})
			}
		}
		return err
	}
	for _, dir := range []string{"../internal", "../cmd/kingbus"} {
		if err := filepath.WalkDir(dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	return calls
}
