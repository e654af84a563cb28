package search

import (
	"math/bits"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/rows"
)

// anyCharacter stands for _ in a valuePattern.
const anyCharacter rune = -1

// valuePattern is the pattern of COLUMN LIKE. As in the servers, it compares one character at a time.
//
// It reads a value only once, and keeps a bit for each beginning of a match that is still possible (Shift-And). So a
// character costs one step for 64 parts of the pattern.
type valuePattern struct {
	scale
	// parts has the pattern without its %. Those divide it into segments, and ends says where each of them ends.
	parts []rune
	ends  []int
	// bytes means that each byte is a character.
	bytes bool
	// ascii and others remember how a character of a value compares with the parts. They begin as copies of blank,
	// which knows only that _ fits.
	ascii  [utf8.RuneSelf][]fit
	others map[rune][]fit
	blank  []fit
	// alive has the bit of a part if its segment, up to that part, matches the latest characters.
	alive []uint64
}

// fit has a bit for each of 64 parts, for each similarity that they have at least with some character. So all parts
// that were compared have the bit for different. A collation is slow, so parts are compared only on demand.
type fit [equal + 1]uint64

// similarity says whether a collation takes two characters for equal.
type similarity uint8

const (
	different similarity = iota
	maybeEqual
	equal
)

// like returns the test of COLUMN LIKE, for cells that are not NULL.
func (s scale) like(c condition) func(rows.Cell) verdict {
	p := &valuePattern{scale: s, bytes: s.domain == octets && s.column.Format == rows.FormatPlain}
	for text, escaped := c.values[0], false; text != ""; {
		r, size := p.first(text)
		text = text[size:]
		switch {
		case escaped:
		case r == '\\' && text != "":
			escaped = true
			continue
		case r == '%':
			p.ends = append(p.ends, len(p.parts))
			continue
		case r == '_':
			r = anyCharacter
		}
		p.parts, escaped = append(p.parts, r), false
	}
	p.ends = slices.Compact(p.ends)
	p.ends = append(p.ends, len(p.parts))
	p.blank, p.alive = make([]fit, len(p.parts)/64+1), make([]uint64, len(p.parts)/64+1)
	for i, r := range p.parts {
		if r == anyCharacter {
			p.blank[i/64].set(i%64, equal)
		}
	}
	return func(cell rows.Cell) verdict {
		text, ok := p.textOf(cell)
		switch {
		case !ok:
			return inexact
		case !p.matches(text, maybeEqual):
			return verdictOf(c.not)
		case !p.matches(text, equal):
			return uncollated
		}
		return verdictOf(!c.not)
	}
}

// textOf returns the bytes of a binary string, and any other value as the server prints it.
func (p *valuePattern) textOf(cell rows.Cell) (text string, exact bool) {
	if p.bytes {
		b, err := p.column.Content(cell)
		return string(b), err == nil
	}
	v := p.column.Value(cell)
	return v.Text, v.Inexact == "" || p.isASCII(cell, v.Text)
}

// first returns the first character of a text, and its size.
func (p *valuePattern) first(text string) (rune, int) {
	if p.bytes {
		return rune(text[0]), 1
	}
	return utf8.DecodeRuneInString(text)
}

// matches compares a whole text. Characters match if they have the least similarity. The first match of a segment is
// the best one, because it leaves the most text for the others.
func (p *valuePattern) matches(text string, least similarity) bool {
	from, found := 0, true
	for i := 0; i < len(p.ends) && found; i++ {
		s := segment{from: from, to: p.ends[i], atStart: i == 0, atEnd: i == len(p.ends)-1}
		text, found = p.find(s, text, least)
		from = s.to
	}
	return found
}

// segment is a range of parts without a %. It may have to match at the start of the text, or at its end.
type segment struct {
	from, to       int
	atStart, atEnd bool
}

// find returns the text after the first match of a segment.
func (p *valuePattern) find(s segment, text string, least similarity) (rest string, found bool) {
	if s.from == s.to {
		return text, !s.atStart || !s.atEnd || text == ""
	}
	first, last := s.from/64, (s.to-1)/64
	begin, done := uint64(1)<<(s.from%64), uint64(1)<<((s.to-1)%64)
	clear(p.alive[first : last+1])
	for top := -1; text != "" && (begin != 0 || top >= 0); { // top is the last word with a bit
		r, size := p.first(text)
		text = text[size:]
		fits, carry, end := p.fitsOf(r), begin, min(max(top+1, first), last)
		top = -1
		for w := first; w <= end; w++ {
			next := p.alive[w]<<1 | carry
			for open := next &^ fits[w][different]; open != 0; open &= open - 1 {
				bit := bits.TrailingZeros64(open)
				fits[w].set(bit, p.compare(p.parts[w*64+bit], r))
			}
			carry, p.alive[w] = p.alive[w]>>63, next&fits[w][least]
			if p.alive[w] != 0 {
				top = w
			}
		}
		if p.alive[last]&done != 0 && (!s.atEnd || text == "") {
			return text, true
		}
		p.alive[last] &^= done
		if s.atStart {
			begin = 0
		}
	}
	return "", false
}

func (f *fit) set(bit int, s similarity) {
	for i := range s + 1 {
		f[i] |= 1 << bit
	}
}

// fitsOf returns what is known about a character. The caller may add to it.
func (p *valuePattern) fitsOf(r rune) []fit {
	const maxOthers = 1024
	if r < utf8.RuneSelf {
		if p.ascii[r] == nil {
			p.ascii[r] = slices.Clone(p.blank)
		}
		return p.ascii[r]
	}
	fits := p.others[r]
	if fits == nil {
		if p.others == nil || len(p.others) == maxOthers {
			p.others = map[rune][]fit{}
		}
		fits = slices.Clone(p.blank)
		p.others[r] = fits
	}
	return fits
}

// compare compares a character of the pattern with one of a value.
func (p *valuePattern) compare(want, r rune) similarity {
	switch {
	case want == r:
		return equal
	case p.domain == octets && !p.bytes && strings.EqualFold(string(want), string(r)): // a UUID or an address
		return equal
	case p.domain != texts:
		return different
	}
	return p.collate(want, r)
}

// collate asks the collation. A letter follows both characters, because = ignores spaces at the end, and LIKE does not.
func (p *valuePattern) collate(a, b rune) similarity {
	x, _ := p.operand(string(a) + "x") // each text has an operand
	y, _ := p.operand(string(b) + "x")
	switch yes, known := p.oneOf([]operand{x})(y); {
	case yes:
		return equal
	case known:
		return different
	}
	return maybeEqual
}
