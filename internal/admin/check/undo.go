package check

import (
	"slices"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
)

// Undo says whether `kingbus undo` would work. It counts for the answer of a report only on request.
type Undo struct {
	Result
	Obstacles []health.Finding `json:"obstacles"`
}

// Definitions says whether an account at the source sees the tables and their foreign keys.
type Definitions struct {
	Visible bool
	// Account is the one that has asked, and Grant has the statements that let it see them.
	Account string
	Grant   []string
}

// DefinitionsOf returns what the account of a state sees, or nil if the state lacks its privileges.
func DefinitionsOf(s instance.State) *Definitions {
	if !s.Knows(instance.Privileges) {
		return nil
	}
	return &Definitions{
		Visible: s.Grants.SeesForeignKeys(s.MariaDB()), Account: s.Account,
		Grant: s.Writing("GRANT REFERENCES ON *.* TO " + s.Account),
	}
}

const undoMeaning = "for INSERT, UPDATE and DELETE in tables that can roll back; not for TRUNCATE or DDL"

// withUndo adds the answer for undo to a report with all other goals. limits is added to a yes.
func (r Report) withUndo(s Servers, limits string) Report {
	u, only := &Undo{Obstacles: []health.Finding{}}, goals(health.Undo)
	for _, f := range r.Obstacles {
		// What blocks both recovery and CDC keeps kingbus from having the whole binlog.
		lacksBinlog := f.Concerns(health.Recovery) && f.Concerns(health.CDC) && f.ID != "next_leader"
		lacksRows := f.Server == s.Source.Name && (f.ID == "binlog_format" ||
			f.ID == "binlog_row_image" && s.Source.State.Variables[f.ID] != health.RowsWithoutDuplicates)
		if lacksBinlog || lacksRows {
			f.Goals = only
			u.Obstacles = append(u.Obstacles, f)
		}
	}
	switch d := s.Definitions; {
	case d == nil && len(u.Obstacles) == 0:
		u.Obstacles = append(u.Obstacles, health.Finding{
			ID: "no_definitions", Server: s.Source.Name, Goals: only, Unknown: true,
			Text: "it is unknown whether an account may read the definitions of tables",
			Next: "check again in a minute",
		})
	case d != nil && !d.Visible:
		u.Obstacles = append(u.Obstacles, health.Finding{
			ID: "no_definitions", Server: s.Source.Name, Goals: only, SQL: d.Grant,
			Text: "the account " + d.Account + " lacks REFERENCES to see tables and their foreign keys",
			Next: "or give `kingbus undo` another account with --user" + s.Source.State.Caution(),
		})
	}
	u.Result = Result{Goal: health.Undo, Answer: answerFor(health.Undo, u.Obstacles)}
	if u.Answer == Yes {
		u.Text = undoMeaning + limits
	}
	r.Undo = u
	return r
}

// undoAsGoal returns a report that has Undo among its goals and obstacles.
func (r Report) undoAsGoal() Report {
	r.Goals, r.Obstacles = append(slices.Clone(r.Goals), r.Undo.Result), slices.Clone(r.Obstacles)
	for _, f := range r.Undo.Obstacles {
		same := func(o health.Finding) bool { return o.ID == f.ID && o.Server == f.Server && !o.Concerns(health.Undo) }
		if i := slices.IndexFunc(r.Obstacles, same); i >= 0 {
			r.Obstacles[i].Goals = slices.Concat(r.Obstacles[i].Goals, f.Goals)
		} else {
			r.Obstacles = append(r.Obstacles, f)
		}
	}
	return r
}
