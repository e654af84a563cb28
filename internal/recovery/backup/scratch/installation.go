package scratch

import (
	"bufio"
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
	out, in, err := os.Pipe()
	if err != nil {
		return installation{}, err
	}
	defer func() { _ = out.Close() }()
	args := []string{"--no-defaults", "--datadir=" + dir.Path, "--verbose", "--help"}
	running, err := Command{Path: p.Path, Args: args, Owner: o, Writable: []string{dir.Path}, Stdout: in}.start()
	_ = in.Close()
	if err != nil {
		return installation{}, err
	}
	defer running.kill()
	defer context.AfterFunc(ctx, running.kill)()
	// The help is longer than a pipe, so the server still runs after its first byte.
	help := bufio.NewReader(out)
	_, _ = help.Peek(1)
	found := launchOf(running.pid, p.Path, args)
	text, err := io.ReadAll(io.LimitReader(help, 16<<20))
	for _, line := range directoryLine.FindAllStringSubmatch(string(text), -1) {
		if line[1] == "basedir" {
			found.baseDir = line[2]
		} else {
			found.pluginDir = line[2]
		}
	}
	if err = errors.Join(err, context.Cause(ctx)); err == nil && found.pluginDir == "" {
		err = fmt.Errorf("%s --verbose --help names no plugin-dir. Its log says:%s", p.Path, running.log.quote())
	}
	if err == nil && p.known != nil {
		*p.known = found
	}
	return found, err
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
