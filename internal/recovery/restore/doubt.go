package restore

import (
	"slices"

	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// Kinds has the kinds of doubts. They are the codes for --despite, and docs/findings.md#doubts explains them.
var Kinds = []string{
	"statement", "replace", "memory", "remote", "corrupt", "zone", "fulltext", "import", "backup", "upgrade", "time",
	"archive", "skip", "orphans", "dependency", "kept", "definition", "json", "gap",
}

// EndKinds concern only where a restore ends. The rows are right for the GTIDs that the server has.
var EndKinds = []string{"time", "archive"}

// Doubt is a reason why the result of a restore may differ from the source at that moment.
type Doubt struct {
	Kind string `json:"kind"`
	Text string `json:"text"`
	// GTIDs has the first transactions that cause it, if those are known.
	GTIDs []string `json:"gtids,omitempty"`
	// Tables has all that it concerns. It is empty if the doubt may concern any table.
	Tables []lexer.TableName `json:"tables,omitempty"`
}

// Doubts is the list of doubts that each kind of restore has.
type Doubts []Doubt

// Add adds a doubt for each text that the list lacks.
func (d *Doubts) Add(kind string, texts ...string) {
	for _, text := range texts {
		if !slices.Contains(d.Texts(), text) {
			*d = append(*d, Doubt{Kind: kind, Text: text})
		}
	}
}

// With returns the list with those of some doubts whose texts it lacks.
func (d Doubts) With(more Doubts) Doubts {
	texts := d.Texts()
	return slices.Concat(d, slices.DeleteFunc(slices.Clone(more), func(doubt Doubt) bool {
		return slices.Contains(texts, doubt.Text)
	}))
}

// Texts returns the text of each doubt.
func (d Doubts) Texts() (texts []string) {
	for _, doubt := range d {
		texts = append(texts, doubt.Text)
	}
	return texts
}

// Split returns the doubts that an operator must accept, and those without a Kind. The latter are only warnings,
// because nothing points to a fault. A search in the binlog finds both.
func (d Doubts) Split() (doubts, remarks Doubts) {
	for _, doubt := range d {
		if doubt.Kind == "" {
			remarks = append(remarks, doubt)
		} else {
			doubts = append(doubts, doubt)
		}
	}
	return doubts, remarks
}

// About returns the doubts that may concern a table, or a database if the name has no table.
func (d Doubts) About(n lexer.TableName) Doubts {
	return slices.DeleteFunc(slices.Clone(d), func(doubt Doubt) bool {
		return len(doubt.Tables) > 0 && !slices.ContainsFunc(doubt.Tables, func(t lexer.TableName) bool {
			if n.Table == "" {
				t.Table = ""
			}
			return scan.Effect{Tables: []lexer.TableName{t}}.Touches(n.Schema, n.Table)
		})
	})
}

// Inherited returns the doubts that make tables of the restored server suspect.
func (d Doubts) Inherited() (all []doubtmark.Entry) {
	for _, doubt := range d {
		if !slices.Contains(EndKinds, doubt.Kind) {
			all = append(all, doubtmark.Entry{Kind: doubt.Kind, Tables: doubt.Tables})
		}
	}
	return all
}

// Doubt adds doubts to a plan. They are also warnings.
func (p *Plan) Doubt(kind string, texts ...string) {
	p.Doubts, p.Warnings = slices.Clip(p.Doubts), slices.Concat(p.Warnings, texts) // plans are copied
	p.Doubts.Add(kind, texts...)
}

// doubtEnd adds the warnings about the end of an archive. They are doubts if the replay goes up to there.
func (p *Plan) doubtEnd(e Ending) {
	if p.Next == nil {
		p.Doubt("archive", e.Warnings...)
	} else {
		p.Warnings = append(p.Warnings, e.Warnings...)
	}
}
