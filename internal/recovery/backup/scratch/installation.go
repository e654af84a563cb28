package scratch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// installation is what a Program shows about itself, with the options that a wrapper script adds.
type installation struct {
	baseDir, pluginDir string
	// A script runs the server's binary with a loader before it, options after those of the caller, and an
	// environment. binary is "" if the script does not end with exec.
	binary               string
	loader, options, env []string
}

var directoryLine = regexp.MustCompile(`(?m)^(basedir|plugin-dir) +(/.*)$`)

// installation asks the program for its directories, unless it has done that before.
func (p Program) installation(ctx context.Context, o Owner, parent string) (_ installation, err error) {
	if p.known != nil && p.known.pluginDir != "" {
		return *p.known, nil
	}
	dir, err := NewDir(parent, o)
	if err != nil {
		return installation{}, err
	}
	defer func() { err = errors.Join(err, dir.Remove()) }()
	var found installation
	c := Command{Path: p.Path, Owner: o, Writable: []string{dir.Path}}
	if !p.MariaDB() {
		if found, err = findLaunch(ctx, c); err != nil {
			return found, err
		}
	}
	c.Args = []string{"--no-defaults", "--datadir=" + dir.Path, "--verbose", "--help"}
	if found.hasManifest() { // even the help would load its keyring
		link := filepath.Join(dir.Path, "mysqld")
		if err := os.Symlink(found.binary, link); err != nil {
			return found, err
		}
		c.Args = append(c.Args, "--basedir="+filepath.Dir(filepath.Dir(found.binary))) // the default of the binary
		c = found.through(link, c)
	}
	var text []byte
	var log string
	err = c.read(ctx, func(running *process, out io.Reader) {
		text, _ = io.ReadAll(io.LimitReader(out, 16<<20)) // a text that ends early lacks the directories
		log = running.log.quote()
	})
	for _, line := range directoryLine.FindAllStringSubmatch(string(text), -1) {
		if line[1] == "basedir" {
			found.baseDir = line[2]
		} else {
			found.pluginDir = line[2]
		}
	}
	if err == nil && found.pluginDir == "" {
		err = fmt.Errorf("%s --verbose --help names no plugin-dir. Its log says:%s", p.Path, log)
	}
	if err == nil && p.known != nil {
		*p.known = found
	}
	return found, err
}

// read runs the command until f returns.
func (c Command) read(ctx context.Context, f func(running *process, out io.Reader)) error {
	out, in, err := os.Pipe()
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }()
	c.Stdout = in
	running, err := c.start()
	_ = in.Close()
	if err != nil {
		return err
	}
	defer running.kill()
	defer context.AfterFunc(ctx, running.kill)()
	f(running, out)
	return context.Cause(ctx)
}

// findLaunch finds out how a program starts MySQL. The server only prints its options. They are longer than a pipe,
// so it still runs after their first byte.
func findLaunch(ctx context.Context, c Command) (found installation, _ error) {
	long := "--init-connect=" + strings.Repeat("x", 100<<10)
	c.Args = []string{"--defaults-file=" + os.DevNull, "--print-defaults", long, "--version"}
	err := c.read(ctx, func(running *process, out io.Reader) {
		_, _ = out.Read(make([]byte, 1))
		found = launchOf(running.pid, c.Path, c.Args)
	})
	return found, err
}

// through returns a command of the program that starts a link to its binary instead.
func (i installation) through(link string, c Command) Command {
	line := slices.Concat(i.loader, []string{link}, c.Args, i.options)
	c.Path, c.Args, c.env = line[0], line[1:], i.env
	return c
}

// launchOf finds out how a process with these arguments has started the server.
func launchOf(pid int, program string, args []string) (found installation) {
	proc := fmt.Sprint("/proc/", pid, "/")
	list := func(name string) []string {
		text, _ := os.ReadFile(proc + name)
		return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
	}
	found.binary = program
	line := list("cmdline")
	if first, last := slices.Index(line, args[0]), slices.Index(line, args[len(args)-1]); first > 0 && last > first {
		found = installation{binary: line[first-1], loader: line[:first-1], options: line[last+1:]}
		found.env = slices.DeleteFunc(list("environ"), func(v string) bool { return strings.HasPrefix(v, "TMPDIR=") })
		if !filepath.IsAbs(found.binary) {
			found.binary, _ = os.Readlink(proc + "exe")
		}
	}
	head := make([]byte, 2)
	f, err := os.Open(found.binary)
	if err == nil {
		_, err = f.Read(head)
		_ = f.Close() // only read
	}
	if err != nil || string(head) == "#!" {
		found.binary = ""
	}
	return found
}

// has reports whether a library is in the directory of the plugins. A manifest cannot name any other file.
func (i installation) has(library string) bool {
	info, err := os.Stat(filepath.Join(i.pluginDir, library))
	return err == nil && info.Mode().IsRegular() && libraryName.MatchString(library)
}

var libraryName = regexp.MustCompile(`^[\w-]+\.so$`)
