package install

import (
	"encoding/json"
	"errors"
	"slices"

	"kingbus/internal/base/machine"
)

// rollbackFile has the changes since the server's start, because another run than theirs may restart it. It counts
// only while it is newer than that start.
const rollbackFile = prefix + ".rollback"

// changes has the changed option files, by their paths.
type changes map[string]fileChange

type fileChange struct {
	// Before is nil if the file did not exist. After is the text that we have written.
	Before *machine.File `json:"before"`
	After  string        `json:"after"`
}

// changes returns those of this run, and with earlier those of all runs since the server's start.
func (p *plan) changes(earlier bool) changes {
	all := changes{}
	if path := p.in(rollbackFile); earlier && p.fresh[path] {
		_ = json.Unmarshal([]byte(p.files[path].Text), &all) // a corrupt file must not prevent the other changes
	}
	files := slices.Clone(p.options)
	for _, path := range p.obsolete {
		files = append(files, machine.File{Path: path})
	}
	for _, f := range files {
		c, known := all[f.Path]
		if !known && p.has(f.Path) {
			c.Before = new(p.files[f.Path])
		}
		c.After = f.Text
		all[f.Path] = c
	}
	return all
}

// saveRollback keeps the changes for as long as the running server has not proved them.
func (p *plan) saveRollback() error {
	if p.out.ServerRestart != RestartNeeded {
		return machine.Remove(p.in(rollbackFile))
	}
	text, err := json.Marshal(p.changes(true))
	if err != nil || string(text) == p.files[p.in(rollbackFile)].Text {
		return err
	}
	return machine.File{Path: p.in(rollbackFile), Text: string(text), Mode: 0o600}.Write()
}

// reverse restores the files. If somebody has edited one since, it keeps that text beside it.
func (p *plan) reverse(all changes) (err error) {
	for path, c := range all {
		if now, unread := machine.ReadFile(path); unread == nil && now.Text != c.After &&
			(c.Before == nil || now.Text != c.Before.Text) {
			now.Path += ".failed"
			p.Say("keep the edited " + path + " as " + now.Path)
			err = errors.Join(err, now.Write())
		}
		if c.Before == nil {
			err = errors.Join(err, machine.Remove(path))
		} else {
			err = errors.Join(err, c.Before.Write())
		}
	}
	return err
}
