package undo

import (
	"bytes"
	"encoding/base64"
	"fmt"
)

// A script needs BINLOG statements that run only under a condition. SQL has no IF outside of stored programs.
// Never PREPARE a BINLOG statement instead: servers accept that, but MySQL can crash when it frees the statement.
//
// A server parses each statement of a packet after it has run the previous one. So the condition sets sql_mode:
//
//	SET sql_mode = IF(condition, 'NO_BACKSLASH_ESCAPES', ''); DO '\'; SET sql_mode = ''; BINLOG "…" #'
//
// Normally, and always for the client, all after DO is one string. With NO_BACKSLASH_ESCAPES, the string ends at
// once, and the BINLOG statement runs. Its comment hides the rest of the line, which can have further choices.

// choice is a BINLOG statement with a condition.
type choice struct {
	condition string
	events    []byte
}

// setModes defines the two values of sql_mode.
const setModes = "SET @kingbus_no = @@sql_mode, @kingbus_yes = CONCAT(@@sql_mode, ',NO_BACKSLASH_ESCAPES')"

// runFirst writes a packet that runs the first choice whose condition holds, or none. There can be one for each
// row, so its first statement also does the work of begin and pass.
func (s *script) runFirst(choices ...choice) {
	size := 0
	for _, c := range choices {
		size += base64.StdEncoding.EncodedLen(len(c.events))
	}
	s.checkSize(size)
	s.run("") // it separates the first choice from an earlier statement
	for i, c := range choices {
		b := s.packet.AvailableBuffer()
		if i == 0 {
			b = fmt.Appendf(b, "SET sql_mode=IF(%s,IF(%s,@kingbus_yes,@kingbus_no),'see the first error'),"+
				"@kingbus_undo=%d", s.inOrder(), c.condition, s.packets+1)
		} else {
			b = fmt.Appendf(b, ";SET sql_mode=IF(%s,@kingbus_yes,@kingbus_no)", c.condition)
		}
		b = base64.StdEncoding.AppendEncode(append(b, `;DO '\';SET sql_mode=@kingbus_no;BINLOG "`...), c.events)
		s.packet.Write(append(b, `" #'`...))
	}
	s.packet.WriteByte('\n')
	s.packets++
	s.afterBinlog = true
	s.send()
}

// Round trips for packets without an effect would make a script slow. So the same mode lets the client pass over
// them. The mysql client learns from each response whether NO_BACKSLASH_ESCAPES is set. The packets are in one line:
//
//	DO '\' #'//first packet//second packet//DO 0
//
// With that mode, the client takes them for a comment. A client that ignores the mode sends them, which is only
// slower. If packets are missing although they are needed, @kingbus_undo stops the script.

// writeIf writes a packet with some statements, and then further packets that have no effect unless a condition
// holds. The first and the last of them must come from write or guard, and so must the next packet.
func (s *script) writeIf(statements []string, condition string, packets func()) {
	if s.stretch.writing { // if the client ignored the mode, it would send half of a comment
		condition += " OR NOT @kingbus_passes"
	}
	text, bypass := s.branch(statements, condition, packets)
	if len(text) > largeStep/2 { // some clients send comments, and the next packet must stay small
		s.print("%s", text)
		return
	}
	s.comment(text, bypass)
}

// branch writes a packet with some statements, which sets the mode unless a condition holds. It returns the text of
// the further packets, which is valid until the next call, and the value for script.bypass.
func (s *script) branch(statements []string, condition string, packets func()) (text []byte, bypass string) {
	s.checkSize(0, statements...)
	s.begin()
	s.run(statements...)
	s.packets++
	s.run(fmt.Sprintf("SET sql_mode = IF(%s, @kingbus_no, @kingbus_yes), @kingbus_undo = %d", condition, s.packets))
	s.send()
	bypass = fmt.Sprintf("@kingbus_undo = %d AND NOT (%s)", s.packets, condition)
	w, b := s.w, &s.outer
	if s.stretch.writing {
		b = &s.inner
	}
	b.Reset()
	s.w = b
	packets()
	s.w = w
	return b.Bytes(), bypass
}

// comment begins a packet with the result of branch. Inside the line of a stretch, the comment needs an end. No
// name or literal can end it earlier, because none has a slash or a line break: see hasSpecial.
func (s *script) comment(text []byte, bypass string) {
	s.bypass = bypass
	if s.stretch.writing {
		s.run(`DO '\' /* '//`)
		s.packet.Write(text)
		s.packet.WriteString("DO 0 /* */")
		return
	}
	s.run(`DO '\' #'//`)
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		s.packet.Write(line)
		s.packet.WriteByte(' ')
	}
	s.packet.WriteString("DO 0\n")
}
