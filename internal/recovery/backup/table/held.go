package table

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/lexer"
)

// Held describes complete copies that have kept their temporary names because of a doubt. They have no foreign keys
// yet, so they do not affect applications. Another process can finish the restore from its JSON.
type Held struct {
	From, To lexer.TableName
	Zone     string
	Tables   []HeldTable
	Programs []heldProgram
	Views    []lexer.TableName
	Existing []string
	Missing  []string
}

// HeldTable is one of these copies.
type HeldTable struct {
	Copy, To lexer.TableName
	// Checksum shows whether another restore has used the temporary name since.
	Checksum              string
	AddKeys, KeepDefaults []string
	Settings              [][2]string
}

type heldProgram struct {
	Kind, Create string
	Name         lexer.TableName
	Shown        map[string]string
}

// hold sets p.Held.
func (p *Plan) hold(tables []*Table, now *session) error {
	h := &Held{
		From: p.request.From, To: p.request.To, Zone: p.zone, Views: p.views, Existing: p.Existing, Missing: p.Missing,
	}
	for _, t := range tables {
		held := HeldTable{t.temporary, t.to, now.checksumOf(t.temporary), t.addKeys, t.keepDefaults, nil}
		for _, v := range t.settings {
			held.Settings = append(held.Settings, [2]string{v.name, v.value})
		}
		h.Tables = append(h.Tables, held)
	}
	for _, program := range p.Programs {
		h.Programs = append(h.Programs, heldProgram{program.Kind, program.create, program.name, program.shown})
	}
	if now.err == nil {
		p.Held = h
	}
	return now.err
}

// checksumOf returns "" if the table does not exist.
func (s *session) checksumOf(n lexer.TableName) string {
	return s.row("CHECKSUM TABLE " + n.Quoted())["Checksum"]
}

// Finish gives the copies their foreign keys and their names, and creates the programs. After an error, the copies
// stay.
func (h *Held) Finish(ctx context.Context, source mysqlctl.Conn, progress Progress) (*Plan, error) {
	p := &Plan{
		request: Request{From: h.From, To: h.To}, zone: h.Zone, views: h.Views, Existing: h.Existing,
		Missing: h.Missing, Tables: []*Table{},
	}
	now := &session{ctx: ctx, c: source}
	now.open()
	now.needWritable()
	p.lock(now, 0)
	now.exec("USE "+lexer.QuoteName(h.To.Schema), p.sessionOf(nil))
	has := now.tables(h.To.Schema)
	for _, held := range h.Tables {
		progress("checking "+held.Copy.String(), 0, 0)
		if sum := now.checksumOf(held.Copy); now.err == nil && sum != held.Checksum {
			return nil, fmt.Errorf("%s, the copy of %s, is gone or has changed. Unless it has got its name already, "+
				"run the restore again without --resume", held.Copy, held.To)
		}
		if has[held.To.Table] != nil {
			return nil, fmt.Errorf("%s exists now, and a restore never replaces a table: rename it, and run the "+
				"command again", held.To)
		}
		t := &Table{
			Name: held.To.String(), As: held.To.String(), temporary: held.Copy, to: held.To, addKeys: held.AddKeys,
			keepDefaults: held.KeepDefaults,
		}
		for _, v := range held.Settings {
			t.settings = append(t.settings, setting{v[0], v[1]})
		}
		isKey := func(row map[string]string) bool { return row["CONSTRAINT_TYPE"] == foreignKey }
		if slices.ContainsFunc(now.aboutTable("TABLE_CONSTRAINTS", held.Copy), isKey) { // from an earlier attempt
			t.addKeys = nil
		}
		p.Tables = append(p.Tables, t)
	}
	for _, held := range h.Programs {
		p.Programs = append(p.Programs, Program{
			Kind: held.Kind, Name: held.Name.String(), name: held.Name, shown: held.Shown, create: held.Create,
		})
	}
	if now.err != nil {
		return nil, now.err
	}
	if err := p.name(p.Tables, now, progress); err != nil {
		return nil, err
	}
	return p, p.complete(now)
}

// OfCopies returns the text of a doubt with queries that work while the copies are held.
func (p *Plan) OfCopies(text string) string { return strings.NewReplacer(p.onCopies...).Replace(text) }
