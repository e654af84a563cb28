package optionfile

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// Line is an option of a server.
type Line struct {
	// Name is as it was written, with prefixes such as loose- or skip-.
	Name     string
	Value    string
	HasValue bool
	// File and Number say where the option is. Number is 0 if File has no lines, as a command line.
	File   string
	Number int
}

// Place returns FILE:LINE.
func (l Line) Place() string {
	if l.Number == 0 {
		return l.File
	}
	return fmt.Sprintf("%s:%d", l.File, l.Number)
}

// Server reads the option files of a server.
type Server struct {
	// Groups are those that the server reads. Without any, all groups count.
	Groups []string
	// Planned has the texts of files by their clean paths. They take the place of the files on disk.
	Planned map[string]string

	// Lines are in the order in which the server applies them, so later ones win.
	Lines []Line
	// Dirs are the directories of !includedir, in that order.
	Dirs []string
	// Ignored are the files that the server skips, because all users may write them.
	Ignored []string
}

// Read adds a file with all that it includes. Like the server, it ignores a missing file.
func (s *Server) Read(path string) error {
	if err := (&reader{server: s}).file(path); !absent(err) {
		return err
	}
	return nil
}

// Parse returns the options of all groups in a text. It does not follow !include. name is for Line.File.
func Parse(name, text string) ([]Line, error) {
	s := &Server{}
	err := (&reader{server: s, depth: maxDepth}).parse(name, text)
	return s.Lines, err
}

func (s *Server) planned() map[string]string {
	if s == nil {
		return nil
	}
	return s.Planned
}

func (s *Server) add(group, text, path string, number int) {
	if s.Groups == nil || slices.ContainsFunc(s.Groups, func(g string) bool { return strings.EqualFold(g, group) }) {
		l := parseLine(text)
		l.File, l.Number = path, number
		s.Lines = append(s.Lines, l)
	}
}

// includeDir notes a directory, and returns its files together with the planned ones.
func (s *Server) includeDir(dir string, paths []string) []string {
	s.Dirs = append(s.Dirs, dir)
	for path := range s.Planned {
		if filepath.Dir(path) == dir && filepath.Ext(path) == ".cnf" {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
