package archive

import (
	"crypto/rand"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
)

// The folders of an archive.
const (
	clusterFolder   = "cluster/"
	binlogFolder    = "binlog/"
	partsFolder     = "parts/"
	settingsFolder  = "settings/"
	stateFolder     = "state/"
	historiesFolder = "histories/"
	errantFolder    = "errant/"
)

const describes = ".json" // the end of the name of a description

// fileKey returns NUMBER-FILE for the name of a binlog file.
func fileKey(name string) (string, error) {
	number, err := numberOf(name)
	return fmt.Sprintf("%010d-%s", number, name), err
}

// numberOf returns the number in the name of a binlog file.
func numberOf(name string) (uint32, error) {
	if err := binlog.ValidName(name); err != nil {
		return 0, err
	}
	n, err := strconv.ParseUint(name[strings.LastIndexByte(name, '.')+1:], 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%w %q: its number is too high", binlog.ErrName, name)
	}
	return uint32(n), nil
}

// later reports whether a is the name of a binlog file with a higher number than b.
func later(a, b string) bool {
	n, err := numberOf(a)
	m, _ := numberOf(b) // the name was checked
	return err == nil && n > m
}

// parseKey returns the name of the binlog file in NUMBER-FILE.
func parseKey(key string) (name string, ok bool) {
	_, name, _ = strings.Cut(key, "-")
	again, err := fileKey(name)
	return name, err == nil && again == key
}

// generationSuffix is how the names of objects tell the generation.
func generationSuffix(generation int) string { return ".g" + strconv.Itoa(generation) }

// unique returns the end of a name that no other upload uses, not even a repetition by the same writer.
func (w Writer) unique() string {
	return fmt.Sprintf("%s-t%d-%s-%s", generationSuffix(w.Generation), w.Term, w.Node, strings.ToLower(rand.Text()[:8]))
}

// parseGeneration reads the generation at the beginning of text, and returns what follows.
func parseGeneration(text string) (generation int, rest string, ok bool) {
	text, ok = strings.CutPrefix(text, ".g")
	end := 0
	for end < len(text) && text[end] >= '0' && text[end] <= '9' {
		end++
	}
	n, err := strconv.ParseUint(text[:end], 10, 31)
	return int(n), text[end:], ok && err == nil && n > 0 && text[0] != '0'
}

// described is what the name of a description says.
type described struct {
	name       string // of the binlog file
	generation int
}

func (d described) object() string {
	key, _ := fileKey(d.name) // the name was checked
	return binlogFolder + key + generationSuffix(d.generation) + describes
}

func parseDescribed(object string) (described, bool) {
	text, folder := strings.CutPrefix(object, binlogFolder)
	text, suffix := strings.CutSuffix(text, describes)
	dot := strings.LastIndexByte(text, '.')
	if !folder || !suffix || dot < 0 {
		return described{}, false
	}
	name, ok := parseKey(text[:dot])
	generation, rest, number := parseGeneration(text[dot:])
	return described{name, generation}, ok && number && rest == ""
}

var contentsName = regexp.MustCompile(`^binlog/([0-9]{10}-.*?\.[0-9]{6,})(\.g[0-9]+)-t[0-9]+-`)

// parseContents returns the description to which the contents of a binlog file belong.
func parseContents(object string) (described, bool) {
	found := contentsName.FindStringSubmatch(object)
	if found == nil {
		return described{}, false
	}
	name, ok := parseKey(found[1])
	generation, _, number := parseGeneration(found[2])
	return described{name, generation}, ok && number
}

// part is what the name of the object of a part says.
type part struct {
	object      string
	name        string // of the binlog file
	span        Span
	generation  int
	compression string
	encryption  string
	size        int64 // of the object
	cold        bool
}

// FileOf returns the binlog file to which an object belongs, or "".
func FileOf(object string) string {
	if p, ok := parsePart(object); ok {
		return p.name
	}
	if d, ok := parseContents(object); ok {
		return d.name
	}
	if d, ok := parseDescribed(object); ok {
		return d.name
	}
	return ""
}

// IsPart reports whether an object is a part of a binlog file.
func IsPart(object string) bool { return strings.HasPrefix(object, partsFolder) }

func parsePart(o string) (part, bool) {
	p := part{object: o}
	text, folder := strings.CutPrefix(o, partsFolder)
	key, text, slash := strings.Cut(text, "/")
	name, valid := parseKey(key)
	if !folder || !slash || !valid {
		return p, false
	}
	p.name = name
	span, text, _ := strings.Cut(text, ".")
	from, to, _ := strings.Cut(span, "-")
	var err1, err2 error
	p.span.From, err1 = strconv.ParseUint(from, 10, 63)
	p.span.To, err2 = strconv.ParseUint(to, 10, 63)
	if err1 != nil || err2 != nil || p.span.From >= p.span.To {
		return p, false
	}
	var rest string
	if p.generation, rest, valid = parseGeneration("." + text); !valid || !strings.HasPrefix(rest, "-t") {
		return p, false
	}
	p.compression, p.encryption = parseSuffix(rest)
	return p, true
}

// parseSuffix returns the form in which an object is stored.
func parseSuffix(object string) (compression, encryption string) {
	object, encrypted := strings.CutSuffix(object, ".age")
	if encrypted {
		encryption = Age
	}
	if strings.HasSuffix(object, ".zst") {
		compression = Zstd
	}
	return compression, encryption
}

// suffix returns the end of the names of objects that are stored in this form.
func suffix(compression, encryption string) string {
	s := ""
	if compression == Zstd {
		s += ".zst"
	}
	if encryption == Age {
		s += ".age"
	}
	return s
}
