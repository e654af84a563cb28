package follow

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// Until is where replication stops by itself, as in START REPLICA UNTIL. Replication always stops
// between two transactions. The zero value never stops.
type Until struct {
	// At stops at the first boundary at or after this position in the source's binlog.
	At binlog.Position
	// After stops when all of these transactions have arrived.
	After gtid.Set
	// Before stops before the first of these transactions. If one has already arrived, replication
	// stops at once.
	Before gtid.Set
}

// Prefixes of the text forms.
const (
	untilAfter  = "after:"
	untilBefore = "before:"
)

// ParseUntil parses "", "after:SET", "before:SET" with GTIDs, or FILE:POSITION of the source.
func ParseUntil(text string) (Until, error) {
	var u Until
	var err error
	text = plain(text)
	if set, ok := strings.CutPrefix(text, untilAfter); ok {
		u.After, err = gtid.ParseAnySet(set)
	} else if set, ok := strings.CutPrefix(text, untilBefore); ok {
		u.Before, err = gtid.ParseAnySet(set)
	} else if i := strings.LastIndexByte(text, ':'); i > 0 {
		u.At.File = text[:i]
		if err = binlog.ValidName(u.At.File); err == nil {
			u.At.Pos, err = strconv.ParseUint(text[i+1:], 10, 64)
		}
	} else if text != "" {
		err = errors.New("it must be after:SET, before:SET or FILE:POSITION")
	}
	if err == nil && text != "" && u.At.File == "" && u.After.IsEmpty() && u.Before.IsEmpty() {
		err = errors.New("the set is empty")
	}
	if err != nil {
		return Until{}, fmt.Errorf("until %.64q: %w", text, err)
	}
	return u, nil
}

// String returns the text that ParseUntil parses.
func (u Until) String() string {
	switch {
	case u.At.File != "":
		return u.At.File + ":" + strconv.FormatUint(u.At.Pos, 10)
	case !u.After.IsEmpty():
		return untilAfter + u.After.String()
	case !u.Before.IsEmpty():
		return untilBefore + u.Before.String()
	}
	return ""
}

// Parts returns either the position, or the set and whether replication stops after it. The other
// results are zero.
func (u Until) Parts() (at binlog.Position, set gtid.Set, after bool) {
	if !u.After.IsEmpty() {
		return u.At, u.After, true
	}
	return u.At, u.Before, false
}
