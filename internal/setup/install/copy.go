package install

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/base/machine"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/mysql/service"
)

// The copy of the source's options is read before the operator's lines, so that a later change of these takes effect.
const (
	// firstFile is in the first included directory. If the operator has lines before that, as in the my.cnf of
	// Oracle's RPM, their file includes includedFile in its first line instead.
	firstFile    = "00-kingbus-source.cnf"
	includedFile = "kingbus-source.include"
	// lastFile is the copy of earlier releases. It stays only for the lines that override one of the operator.
	lastFile = prefix + "-source.cnf"
	// heldFile has all options of the source, until the data that they do not fit is gone.
	heldFile = lastFile + ".new"

	copyHeader = "# The options in which the source differs, from `kingbus server install --options`.\n" +
		"# To change one, set it in your own option file on each machine.\n"
	lastHeader = "# These options of the source override lines of your own option files. Remove one of each pair.\n"
)

// sourceOptions is what look has found out about the source's options.
type sourceOptions struct {
	// given has those of Config.Options, or of heldFile. Without them, fit converts the present copy.
	given portable.Checked
	// fit is nil if the copy stays as it is. lines has the texts of its lines.
	fit   *portable.Fit
	lines map[service.Option]string
	// head is the file with the operator's first line, if the server reads that before firstFile.
	head string
	// stale means that the running server lacks a given value.
	stale bool
}

func isCopy(path string) bool {
	return slices.Contains([]string{firstFile, includedFile, lastFile}, filepath.Base(path))
}

func (f *facts) copyPaths() (first, included, last string) {
	return filepath.Join(f.now.Dirs[0], firstFile), f.in(includedFile), f.in(lastFile)
}

// findHead ignores the socket and the port, which the packages set for clients and servers at the top of my.cnf.
func (f *facts) findHead() string {
	first, _, _ := f.copyPaths()
	files := optionfile.Server{Groups: f.now.Groups, Planned: map[string]string{first: "[mysqld]\nprobe"}}
	for _, path := range f.now.Files {
		_ = files.Read(path) // service.Options has reported any error
	}
	for _, l := range files.Lines {
		if l.File == first {
			break
		} else if !isCopy(l.File) && l.Name != "socket" && l.Name != "port" {
			return l.File
		}
	}
	return ""
}

// lookAtCopy checks the given options, and lets the binary compare them, or the present copy, with the other files.
func (f *facts) lookAtCopy(ctx context.Context, r portable.Replica) (err error) {
	c := &f.sourceOptions
	c.head, c.lines = f.findHead(), map[service.Option]string{}
	text := f.Options
	if text == "" && f.BeforeCopy {
		text = f.files[f.in(heldFile)].Text
	}
	wanted := slices.DeleteFunc(slices.Clone(f.now.All), func(o service.Option) bool { return o.Persisted })
	own := slices.DeleteFunc(slices.Clone(wanted), func(o service.Option) bool { return isCopy(o.File) })
	copied := slices.DeleteFunc(slices.Clone(wanted), func(o service.Option) bool { return !isCopy(o.File) })
	misplaced := func(o service.Option) bool { return filepath.Base(o.File) == firstFile && c.head != "" }
	switch {
	case text != "":
		if c.given, err = portable.Check(ctx, text, r); err != nil {
			return err
		}
		lines, _ := optionfile.Parse("the options", c.given.Text) // Check has reported any error
		copied = nil
		for _, l := range lines {
			o := f.now.Resolve(l)
			copied, c.lines[o] = append(copied, o), strings.Split(c.given.Text, "\n")[l.Number-1]
		}
		wanted = copied
	case !slices.ContainsFunc(copied, misplaced) && !f.has(f.in(lastFile)):
		return nil
	default:
		for _, o := range copied {
			if err := f.readFiles(o.File); err != nil {
				return err
			}
			c.lines[o] = strings.Split(f.files[o.File].Text, "\n")[o.Number-1]
		}
	}
	fit, err := r.Fit(ctx, f.now.Server, copied, own, wanted)
	if err != nil {
		return err
	}
	c.fit = &fit
	c.stale = text != "" && f.state != nil && slices.ContainsFunc(copied, func(o service.Option) bool {
		value, has := f.state.Variables[strings.Replace(o.Variable, "default_time_zone", "time_zone", 1)]
		return has && !portable.AddsUp(o.Variable) && !fit.Has(o.Variable, value)
	})
	paths := []string{c.head}
	for _, o := range fit.Disabled {
		paths = append(paths, o.File)
	}
	return f.readFiles(paths...)
}

// converts reports whether the run only moves the lines of the present copy, so that no value changes.
func (c sourceOptions) converts() bool { return c.fit != nil && c.given.Text == "" }

// text returns a file with some of the copied lines, and the same without secrets.
func (c sourceOptions) text(header string, options []service.Option) (text, shown string) {
	text = header + "[mysqld]\n"
	shown = text
	for _, o := range options {
		line := c.lines[o] + "\n"
		text += line
		if c.fit.Hides(o.Variable, o.Value) {
			line = "# " + o.Name + " has a secret, which is not shown\n"
		}
		shown += line
	}
	return text, shown
}

// planCopy holds the source's options back while the data that they do not fit is still there.
func (p *plan) planCopy() {
	c := p.sourceOptions
	if c.fit == nil || !p.acceptsCopy() {
		return
	}
	first, included, last := p.copyPaths()
	path, options, files := first, len(p.options), len(p.out.Files)
	if c.head != "" && (c.fit.First != nil || p.has(included)) { // clients complain about a missing file
		path = included
	}
	kept := map[string]bool{path: true, last: c.fit.Last != nil}
	p.putCopy(path, copyHeader, c.fit.First)
	if kept[last] {
		p.putCopy(last, lastHeader, c.fit.Last)
	}
	p.planEdits(path == included)
	var obsolete []string
	for _, other := range slices.Sorted(maps.Keys(p.files)) {
		if isCopy(other) && !kept[other] {
			obsolete, p.plannedFiles[other] = append(obsolete, other), ""
		}
	}
	held := p.in(heldFile)
	if !c.converts() && p.BeforeCopy && !p.noData && (len(p.options) > options || obsolete != nil) {
		p.options, p.out.Files = p.options[:options], p.out.Files[:files]
		if p.files[held].Text != c.given.Text {
			p.add(&p.options, p.private(held, c.given.Text), "# the options of the source, until the data is gone\n")
		}
		return
	}
	for _, path := range obsolete {
		p.out.Actions = append(p.out.Actions, "remove "+path)
	}
	p.obsolete = append(p.obsolete, obsolete...)
	if !c.converts() && p.has(held) {
		p.obsolete = append(p.obsolete, held)
	}
}

// private returns a file that only root and the server can read.
func (p *plan) private(path, text string) machine.File {
	f := machine.File{Path: path, Text: text, Mode: 0o640}
	if p.owner != nil {
		f.Owner = &machine.Owner{GID: p.owner.GID}
	}
	return f
}

// putCopy also writes an equal file again, if only its time can tell a later run that the server needs a restart.
func (p *plan) putCopy(path, header string, options []service.Option) {
	text, shown := p.sourceOptions.text(header, options)
	p.plannedFiles[path] = text
	if p.files[path].Text != text || p.sourceOptions.stale && !p.fresh[path] {
		p.add(&p.options, p.private(path, text), shown)
	}
}

// planEdits makes the only changes to the operator's files: it disables the distribution's lines that contradict the
// source, and includes the copy.
func (p *plan) planEdits(includes bool) {
	shown, c := map[string]string{}, p.sourceOptions
	edit := func(path, what string, change func(lines []string)) {
		lines := strings.Split(cmp.Or(p.plannedFiles[path], p.files[path].Text), "\n")
		change(lines)
		p.plannedFiles[path], shown[path] = strings.Join(lines, "\n"), shown[path]+what+"\n"
	}
	for _, o := range c.fit.Disabled {
		edit(o.File, "# "+o.Place()+" becomes a comment, because the source has "+c.fit.Wants(o.Variable),
			func(lines []string) { lines[o.Number-1] = "# kingbus: the source differs # " + lines[o.Number-1] })
	}
	line := "!include " + p.in(includedFile)
	if includes && !slices.Contains(strings.Split(p.files[c.head].Text, "\n"), line) {
		edit(c.head, "# as the first line:\n"+line, func(lines []string) { lines[0] = line + "\n" + lines[0] })
	}
	for _, path := range slices.Sorted(maps.Keys(shown)) {
		f := p.files[path]
		f.Text = p.plannedFiles[path]
		p.add(&p.options, f, shown[path])
	}
}

// acceptsCopy names each line that contradicts the source. A conversion leaves such a line without effect, as it was.
func (p *plan) acceptsCopy() bool {
	c, last := p.sourceOptions, p.in(lastFile)
	if c.converts() {
		for _, conflict := range c.fit.Conflicts {
			p.warn("%s has no effect, because %s sets %s: remove one of the two lines, and repeat the command. "+
				"See docs/change-option.md", conflict.Line.Place(), last, conflict.Variable)
		}
		for path, f := range p.files {
			if !isCopy(path) {
				continue
			}
			unread := func(l optionfile.Line) bool { return c.lines[p.now.Resolve(l)] == "" }
			if lines, err := optionfile.Parse(path, f.Text); err != nil || slices.ContainsFunc(lines, unread) {
				p.warn("the source's options may override your option files, because %s has includes, or lines "+
					"that the server does not read: move these to another file, and repeat the command", path)
				return false
			}
		}
		return true
	}
	for _, conflict := range c.fit.Conflicts {
		p.refuse("%s contradicts the source, which has %s: correct or remove that line, or leave the option out of "+
			"the input of --options. If you are changing the option, see docs/change-option.md", conflict.Line.Place(),
			c.fit.Wants(conflict.Variable))
	}
	for _, o := range p.now.All {
		given := func(other service.Option) bool { return other.Variable == o.Variable }
		if o.Persisted && !p.BeforeCopy && slices.ContainsFunc(slices.Collect(maps.Keys(c.lines)), given) &&
			!c.fit.Has(o.Variable, o.Setting) {
			p.refuse("%s contradicts the source, which has %s: run RESET PERSIST %s", o.Place(),
				c.fit.Wants(o.Variable), o.Name)
		}
	}
	return c.fit.Conflicts == nil
}
