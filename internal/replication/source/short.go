package source

import (
	"errors"
	"fmt"
)

// explainShort puts the cause and the way on before a refusal of a source that may have lost the end of its
// binlog in a power loss. A restored snapshot looks the same, and a failover would undo that restore. So the
// operator decides, unless package detect has more evidence.
func explainShort(f *facts, s standing, refusal error) {
	var p *Problem
	if !errors.As(refusal, &p) || !p.Diverged || s.other(f) || !lostEnd(f, s) {
		return
	}
	p.Reason = fmt.Sprintf("the source's binlog ends before %s, as after a power loss without sync_binlog = 1; %s",
		s.at, p.Reason)
	p.PowerLoss = true
	// The newest file has begun since, and can have only the name of the stream's file.
	if i := f.index(s.at.File); i >= 0 && i < len(f.files)-1 {
		p.Cut = s.at.Pos - f.files[i].size
	}
	p.otherwise = p.Action
	p.Action = p.FailoverAction("")
}

// FailoverAction returns the Action of a Problem with PowerLoss, whose failover has further flags.
func (p *Problem) FailoverAction(flags string) string {
	return "after a power loss, `kingbus failover --force" + flags + "` keeps all stored commits. " +
		"After a restore, or without a managed replica: " + p.otherwise
}

// lostEnd reports whether the source's files end before the stream's position in a way that unsynced writes explain.
func lostEnd(f *facts, s standing) bool {
	if f.locked || len(f.files) == 0 {
		return false
	}
	relaxed := func(variables map[string]string) bool {
		value, known := variables["sync_binlog"]
		return known && value != "1"
	}
	file, there := f.file(s.at.File)
	newest := f.files[len(f.files)-1].name
	if there && file.name != newest { // a start begins a new file, and also ends a SET GLOBAL
		return file.size < s.at.Pos
	}
	if f.maria && !there && precedes(f.files[0].name, s.at.File) && precedes(s.at.File, newest) {
		return true // peekFiles omits a file that lacks the position
	}
	short := there && file.size < s.at.Pos || precedes(newest, s.at.File)
	return short && (relaxed(f.variables) || relaxed(s.source.Variables))
}
