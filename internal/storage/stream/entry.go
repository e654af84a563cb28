package stream

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/history"
)

// The payload of a log entry of the stream, little-endian (docs/format/entry.md):
//
//	off size field
//	  0    1 kind: 1 events, 2 rotate, 3 link started, 4 identity, 5 purge, 6 settings
//	  1    1 version of this kind: 1, for events also 2
//	  2    2 zero
//
// An events entry continues with
//
//	 4    4 number of the binlog file in the stream, counted from 1
//	 8    8 epoch: the log index of the "link started" entry under which it was proposed
//	16    8 position in the stream's file at which the events begin
//	24    8 position in the source's file: version 1 where they begin, version 2 where they end
//	32      raw binlog events
//	        with version 2 their summary (see Summary)
//
// All other kinds are commands, and continue with
//
//	 4    4 zero
//	 8    8 request: a random number by which the proposer recognizes its command
//	16      the command as JSON
type kind uint8

const (
	kindEvents kind = iota + 1
	kindRotate
	kindLink
	kindIdentity
	kindPurge
	kindSettings // from format 2 on
)

const (
	entryVersion = 1
	// summaryVersion is the version of events entries with a summary, used from format 3
	// on.
	summaryVersion    = 2
	eventsHeaderSize  = 32
	commandHeaderSize = 16
	// maxCommand limits the size of a command. The largest one is a link's start, which holds GTID
	// sets.
	maxCommand = 64 << 20
)

// eventsHeader is the fixed part of an events entry.
type eventsHeader struct {
	version   uint8
	file      uint32
	epoch     uint64
	pos       uint64 // where the events begin
	sourceEnd uint64 // where the events end in the source's file
}

// put writes the header into the first bytes of a run.
func (h eventsHeader) put(run []byte) {
	source := h.sourceEnd
	if h.version == entryVersion {
		source -= uint64(len(run) - eventsHeaderSize)
	}
	run[0], run[1], run[2], run[3] = byte(kindEvents), h.version, 0, 0
	binary.LittleEndian.PutUint32(run[4:], h.file)
	binary.LittleEndian.PutUint64(run[8:], h.epoch)
	binary.LittleEndian.PutUint64(run[16:], h.pos)
	binary.LittleEndian.PutUint64(run[24:], source)
}

// parseKind checks the bytes that all kinds share. An unknown kind or version was written by a
// newer kingbus. It is an error, because skipping the entry would make this node's state differ
// from the others'.
func parseKind(p []byte) (kind, error) {
	if len(p) < commandHeaderSize {
		return 0, fmt.Errorf("entry of %d bytes is too short", len(p))
	}
	k := kind(p[0])
	known := p[1] == entryVersion || p[1] == summaryVersion && k == kindEvents
	if k < kindEvents || k > kindSettings || !known || p[2] != 0 || p[3] != 0 {
		return 0, fmt.Errorf("entry of kind %d version %d is not known to this kingbus; "+
			"install the version that wrote it, or a newer one", p[0], p[1])
	}
	return k, nil
}

// eventsEntry holds the parts of an events entry. They alias the payload.
type eventsEntry struct {
	eventsHeader
	events  []byte
	summary []byte // nil with version 1
}

func parseEvents(p []byte) (e eventsEntry, err error) {
	if len(p) < eventsHeaderSize {
		return eventsEntry{}, fmt.Errorf("events entry of %d bytes is too short", len(p))
	}
	e.events = p[eventsHeaderSize:]
	e.eventsHeader = eventsHeader{
		version:   p[1],
		file:      binary.LittleEndian.Uint32(p[4:]),
		epoch:     binary.LittleEndian.Uint64(p[8:]),
		pos:       binary.LittleEndian.Uint64(p[16:]),
		sourceEnd: binary.LittleEndian.Uint64(p[24:]),
	}
	if e.version == entryVersion {
		e.sourceEnd += uint64(len(e.events))
		return e, nil
	}
	e.events, e.summary, err = cutSummary(e.events)
	return e, err
}

// rotateCommand ends the current file and begins the next one at position 4.
type rotateCommand struct {
	Epoch uint64 `json:"epoch"`
	// File and Pos are where the stream must end for the command to count. They are 0 before the
	// first file.
	File       uint32 `json:"file"`
	Pos        uint64 `json:"pos"`
	Name       string `json:"name"`
	SourceName string `json:"source_name"`
	// Source is the UUID of the server that wrote the file. Used from format 3 on.
	Source string `json:"source,omitempty"`
	// Time is when the current file ended, by kingbus's clock, in Unix seconds. Used from
	// format 4 on.
	Time int64 `json:"time,omitempty"`
}

// linkCommand opens an epoch. The index of its entry names the epoch.
type linkCommand struct {
	Source Source `json:"source"`
	// Restart allows another source to replace the present one if no event is stored yet. Each node
	// decides that when it applies the command, because the previous link's proposals may be
	// applied first. Used from format 2 on.
	Restart bool `json:"restart,omitempty"`
	// History begins a new history with the source. Used from formats.Histories on.
	History *history.History `json:"history,omitempty"`
}

// identityCommand sets the cluster's identity. Only the first one counts.
type identityCommand struct {
	Identity Identity `json:"identity"`
}

// purgeCommand removes all files before Before.
type purgeCommand struct {
	Before string `json:"before"`
	// Settings is the revision of the settings for which the purge was planned. If the settings have
	// another one, the command is refused: a new slot may need the files. nil: any revision will do.
	// Used from format 4 on.
	Settings *uint64 `json:"settings,omitempty"`
}

func encodeCommand(k kind, request uint64, command any) ([]byte, error) {
	body, err := json.Marshal(command)
	if err != nil {
		return nil, fmt.Errorf("encode command %d: %w", k, err)
	}
	if len(body) > maxCommand {
		return nil, fmt.Errorf("command %d has %d bytes, more than %d", k, len(body), maxCommand)
	}
	b := make([]byte, commandHeaderSize, commandHeaderSize+len(body))
	b[0], b[1] = byte(k), entryVersion
	binary.LittleEndian.PutUint64(b[8:], request)
	return append(b, body...), nil
}

// parseCommand decodes the JSON of a command. An unknown field is an error: this version would
// silently ignore what the field asks for.
func parseCommand(p []byte, into any) (request uint64, err error) {
	d := json.NewDecoder(bytes.NewReader(p[commandHeaderSize:]))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return 0, fmt.Errorf("command of kind %d: %w", p[0], err)
	}
	return binary.LittleEndian.Uint64(p[8:]), nil
}

// checkName refuses a binlog file name that could not be served or exported.
func checkName(name string) error {
	if err := binlog.ValidName(name); err != nil {
		return fmt.Errorf("binlog file name %q: %w", name, err)
	}
	return nil
}
