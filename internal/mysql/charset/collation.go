package charset

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/collate"
	"golang.org/x/text/language"
	"golang.org/x/text/unicode/norm"
)

// commonCollations has the names of the usual collations by their numbers.
var commonCollations = map[uint64]string{
	8: "latin1_swedish_ci", 11: "ascii_general_ci", 33: "utf8_general_ci", 45: "utf8mb4_general_ci", 46: "utf8mb4_bin",
	47: "latin1_bin", 65: "ascii_bin", 83: "utf8_bin", 192: "utf8_unicode_ci", 224: "utf8mb4_unicode_ci",
	246: "utf8mb4_unicode_520_ci", 255: "utf8mb4_0900_ai_ci", 278: "utf8mb4_0900_as_cs", 305: "utf8mb4_0900_as_ci",
	309: "utf8mb4_0900_bin", 2048: "utf8mb3_uca1400_ai_ci", 2304: "utf8mb4_uca1400_ai_ci",
}

// CollationName returns the name of a usual collation, and "" for the others.
func CollationName(id uint64) string { return commonCollations[id] }

// Collation compares texts as a collation of the servers does. It lacks their tables, so it says for each text
// whether it knows the result. Only one goroutine may use it.
type Collation struct {
	pads bool // spaces at the end do not count
	// weights returns a text in a form whose bytes can be compared.
	weights func(string) string
	// equates and orders report whether the weight of a character is known to be right for = and for <.
	equates, orders func(rune) bool
	// letters compares only base letters. It is nil if texts with different weights are never equal.
	letters func(string) string
	// tailored means that letters may equal other letters, as in German (ä, ae) and Swedish (ü, y).
	tailored bool
}

// Key stands for a text in comparisons. Texts with equal keys are equal.
type Key struct {
	Weights string
	// Equates means that the text differs from each text with another key that also has Equates. Orders means
	// the same for the order of the weights.
	Equates, Orders bool
}

var (
	generalName = regexp.MustCompile(`^(utf.*|ucs2|ascii)_general(_nopad)?_ci$`)
	oldUCAName  = regexp.MustCompile(`_unicode(_520)?(_nopad)?_ci$`)
	newUCAName  = regexp.MustCompile(`^[a-z\d]+_(?:0900|uca1400)(?:_nopad)?_(ai_ci|as_ci|as_cs)$`)
)

// NewCollation returns the collation with a name. "" is an unknown one.
func NewCollation(name string) *Collation {
	always, never := func(rune) bool { return true }, func(rune) bool { return false }
	c := &Collation{
		pads:    name != "" && !strings.Contains(name, "_0900_") && !strings.Contains(name, "_nopad_"),
		weights: func(s string) string { return s }, equates: usual, orders: usual, letters: ucaWeights("ai_ci"),
	}
	switch uca := newUCAName.FindStringSubmatch(name); {
	case strings.HasSuffix(name, "_bin"):
		c.equates, c.letters = always, nil
		c.orders = func(r rune) bool { return printableASCII(r) || r > ' ' && strings.HasPrefix(name, "utf") }
	case generalName.MatchString(name):
		c.weights = func(s string) string { return strings.Map(generalWeight, s) }
	case name == "latin1_swedish_ci":
		c.weights = func(s string) string { return strings.Map(swedishWeight, s) }
		c.equates, c.letters = always, nil
		c.orders = func(r rune) bool { return r >= ' ' && r <= 0xff }
	case oldUCAName.MatchString(name):
		c.weights, c.equates = c.letters, usualExcept("ÆæÐðØøĐđĦħŁł")
		c.orders = usualExcept("ÆæÐðØøĐđĦħŁł`^$")
	case uca != nil:
		c.weights = ucaWeights(uca[1])
		if uca[1] != "ai_ci" {
			c.orders = printableASCII
		}
	case strings.HasSuffix(name, "_ci") && !strings.Contains(name, "_turkish") && !strings.Contains(name, "_tr_") &&
		!strings.Contains(name, "_roman_") && !strings.Contains(name, "_la_"):
		c.weights, c.equates, c.orders, c.tailored = strings.ToUpper, printableASCII, never, true
	default:
		c.equates, c.orders, c.tailored = never, never, true
	}
	return c
}

// Pads reports whether spaces at the end of a text do not count (PAD SPACE).
func (c *Collation) Pads() bool { return c.pads }

// Key returns the key of a text in UTF-8.
func (c *Collation) Key(text string) Key {
	if c.pads {
		text = strings.TrimRight(text, " ")
	}
	all := func(known func(rune) bool) bool {
		return !strings.ContainsFunc(text, func(r rune) bool { return !known(r) })
	}
	if !all(c.equates) {
		return Key{Weights: "\xff\xff" + text} // no weights begin so
	}
	return Key{c.weights(text), true, all(c.orders)}
}

// What the collations of some languages take for equal.
var (
	spelledOut = strings.NewReplacer("Ä", "AE", "Ö", "OE", "Ü", "UE", "Å", "AA")
	merged     = strings.NewReplacer("Ü", "Y", "Æ", "Ä", "J", "I", "V", "U", "ß", "S")
)

// Outlines returns forms of a text for keys without Equates. Texts that may be equal have a form in common.
func (c *Collation) Outlines(text string) []string {
	if c.letters == nil {
		return nil
	}
	text = strings.Map(func(r rune) rune {
		if r > 0xffff { // older collations take all these for one character
			return utf8.RuneError
		}
		return r
	}, strings.TrimRight(text, " "))
	if !c.tailored {
		return []string{c.letters(text), c.weights(text)}
	}
	text = strings.ToUpper(text)
	return []string{c.letters(text), c.letters(spelledOut.Replace(text)), c.letters(merged.Replace(text))}
}

func printableASCII(r rune) bool { return r >= ' ' && r <= '~' }

// usual reports whether a character is printable ASCII, or a common Latin, Greek, Cyrillic or Chinese letter.
// TestCollations compares each of them with the servers.
func usual(r rune) bool {
	return printableASCII(r) || r >= 0x4e00 && r <= 0x9fa5 ||
		unicode.IsLetter(r) && !strings.ContainsRune("ĿŀŉĸЇїЃѓЌќЎўЍѝ", r) &&
			(r >= 0xc0 && r < 0x17f || r >= 0x386 && r <= 0x3ce || r >= 0x401 && r <= 0x45f)
}

func usualExcept(some string) func(rune) bool {
	return func(r rune) bool { return usual(r) && !strings.ContainsRune(some, r) }
}

// ucaWeights returns the weights of the Unicode Collation Algorithm, for the end of a collation's name.
func ucaWeights(strength string) func(string) string {
	level := map[string]string{"ai_ci": "1", "as_ci": "2", "as_cs": "3"}[strength]
	collator, buffer := collate.New(language.MustParse("und-u-ks-level"+level)), new(collate.Buffer)
	return func(s string) string {
		buffer.Reset()
		return string(collator.KeyFromString(buffer, s))
	}
}

// generalWeight returns the weight of a character in utf8mb4_general_ci: its capital without accents.
func generalWeight(r rune) rune {
	switch {
	case r == 'ß':
		return 'S'
	case r >= utf8.RuneSelf && r != 'й' && r != 'Й':
		r, _ = utf8.DecodeRuneInString(norm.NFD.String(string(r)))
	}
	return unicode.ToUpper(r)
}

// swedishWeight returns the weight of a character in latin1_swedish_ci.
func swedishWeight(r rune) rune {
	if r > 0xfe || r == 'ß' || r == 'µ' {
		return r
	}
	switch unicode.ToUpper(r) {
	case 'Å':
		return '['
	case 'Ä', 'Æ':
		return '\\'
	case 'Ö':
		return ']'
	case 'Ü':
		return 'Y'
	case 'Ð':
		return 'D'
	}
	return generalWeight(r)
}
