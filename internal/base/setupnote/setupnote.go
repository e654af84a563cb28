// Package setupnote has the notes that `kingbus server install` and `kingbus backup schedule` leave for the local node.
//
// The node may not read what these commands write as root, and cannot tell a declined step from a forgotten one. A note
// says what the operator has chosen, and has no secret. Whether that still holds is a question for systemd.
package setupnote

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
)

// Dir has the notes.
const Dir = "/etc/kingbus/notes"

// Server is the note about one server of the machine.
type Server struct {
	// Unit has no suffix. Name is that of the managed server, if only the operator could tell it.
	Unit string `json:"unit"`
	Port string `json:"port"`
	Name string `json:"name,omitempty"`
	// NoHandover and NoMemoryLimit mean that the operator has declined these, or that the node needs no limit.
	NoHandover    bool `json:"no_handover,omitempty"`
	NoMemoryLimit bool `json:"no_memory_limit,omitempty"`
	// Files are the paths of the option files of kingbus.
	Files []string `json:"files,omitempty"`
	// Options says how the server finds its options, in the form of package install.
	Options json.RawMessage `json:"options,omitempty"`
}

// Schedule is the note about the machine's timer.
type Schedule struct {
	// NoTimer means that the operator has declined to enable it.
	NoTimer bool `json:"no_timer,omitempty"`
}

const scheduleFile = Dir + "/schedule.json"

// Write stores the note. root precedes its path, and is "" except in tests.
func (s Server) Write(root string) error { return write(root+Dir+"/server-"+s.Unit+".json", s) }

// Write stores the note. root precedes its path, and is "" except in tests.
func (s Schedule) Write(root string) error { return write(root+scheduleFile, s) }

// write leaves an equal file alone, so that a repeated command changes nothing.
func write(path string, note any) error {
	text, err := json.MarshalIndent(note, "", "  ")
	f := machine.File{Path: path, Text: string(text) + "\n", Mode: 0o644}
	if old, _ := machine.ReadFile(path); err != nil || old.Text == f.Text && old.Mode == f.Mode {
		return err
	}
	return f.Write()
}

// Read returns the notes of a machine. schedule is nil if it has none. Fields of later versions are ignored.
func Read(root string) (servers []Server, schedule *Schedule, err error) {
	paths, _ := filepath.Glob(root + Dir + "/*.json") // the pattern is valid
	for _, path := range paths {
		var into any = &schedule
		if path != root+scheduleFile {
			servers = append(servers, Server{})
			into = &servers[len(servers)-1]
		}
		text, err := textfile.Read(path, textfile.MaxSize)
		if err == nil {
			err = json.Unmarshal([]byte(text), into)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read the note %s: %w", path, err)
		}
	}
	return servers, schedule, nil
}
