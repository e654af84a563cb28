package install

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/base/machine"
	"kingbus/internal/mysql/service"
)

// tuningFile has the lines that safety does not need. It is in the first included directory, so that the operator's
// lines override it.
const (
	tuningFile   = "00-kingbus.cnf"
	tuningHeader = "# Defaults from `kingbus server install`. To change one, set it in your own option file.\n" +
		"[mysqld]\n"
)

// tuning are the variables of tuningFile.
var tuning = []string{relayLog, "slave_parallel_threads", "max_connect_errors", "ssl_cert", "ssl_key"}

func (f *facts) tuningPath() string { return filepath.Join(f.now.Dirs[0], tuningFile) }

// mayComeFirst reports whether an option of ours has the same effect in tuningFile, because no other line competes
// with it. A certificate also competes with a line that turns TLS off.
func (p *plan) mayComeFirst(ours service.Option) bool {
	competes := func(o service.Option) bool {
		return o != ours &&
			(o.Variable == ours.Variable || o.Variable == "ssl" && strings.HasPrefix(ours.Variable, "ssl_"))
	}
	return slices.Contains(tuning, ours.Variable) && !slices.ContainsFunc(p.now.All, competes)
}

// planTuning adds those of some new lines that belong in tuningFile, and returns the others. It also moves such lines
// out of our files that the server reads last, which changes no value.
func (p *plan) planTuning(lines []string) (others []string) {
	added, edited := "", map[string][]string{}
	for _, line := range lines {
		if name, _, _ := strings.Cut(line, " = "); p.mayComeFirst(service.Option{Variable: name}) {
			added += line + "\n"
		} else {
			others = append(others, line)
		}
	}
	for _, o := range p.now.All {
		if !p.isOurs(o) || !p.has(o.File) || o.File == p.tuningPath() || isCopy(o.File) || !p.mayComeFirst(o) {
			continue
		}
		if edited[o.File] == nil {
			edited[o.File] = strings.SplitAfter(p.files[o.File].Text, "\n")
		}
		added += strings.TrimSpace(edited[o.File][o.Number-1]) + "\n"
		edited[o.File][o.Number-1] = ""
	}
	if added == "" {
		return others
	}
	// This file is written first, so that a crash leaves a line in both files, and not in none.
	path := p.tuningPath()
	first := machine.File{Path: path, Text: tuningHeader + added, Mode: 0o644}
	if p.has(path) {
		first = p.files[path]
		first.Text = strings.TrimSuffix(first.Text, "\n") + "\n[mysqld]\n" + added
	}
	p.plannedFiles[path] = first.Text
	p.add(&p.options, first, first.Text)
	for _, path := range slices.Sorted(maps.Keys(edited)) {
		f := p.files[path]
		f.Text = strings.Join(edited[path], "")
		p.plannedFiles[path], p.shortened = f.Text, append(p.shortened, path)
		p.add(&p.options, f, "# without the lines that move to "+tuningFile+"\n")
	}
	return others
}
