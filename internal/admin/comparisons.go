package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
)

// Comparisons keeps the results of `kingbus server compare`.
type Comparisons interface {
	Comparisons() []roster.Compared
	RecordComparison(ctx context.Context, c roster.Result, ended time.Time) error
	// DifferenceFindings returns the findings rows_differ, also of servers that are down.
	DifferenceFindings() health.Findings
	RecordCompareRun(ctx context.Context, run roster.CompareRun, at time.Time) error
	CompareFindings(at time.Time) health.Findings
}

func (s *Server) comparisons(*http.Request) ([]roster.Compared, error) {
	return s.cfg.Servers.Comparisons(), nil
}

func (s *Server) recordComparison(
	ctx context.Context, _ *http.Request, c roster.Result,
) (done api.RecordedComparison, what string, err error) {
	const maxUUID, maxName = 64, 520 // a table has two names of 64 characters
	if c.Source == "" || len(c.Source) > maxUUID || c.Source == c.Replica || min(c.Equal, c.Unverified) < 0 ||
		len(c.Tables) != min(c.Different, roster.MaxTables) ||
		slices.ContainsFunc(c.Tables, func(name string) bool { return name == "" || len(name) > maxName }) {
		return done, "", fail(api.CodeBadRequest, "the result needs two UUIDs, and names that fit its numbers")
	}
	before, suspected := s.cfg.Servers.DifferenceFindings(), s.cfg.Servers.Comparisons()
	if err := s.cfg.Servers.RecordComparison(ctx, c, time.Now().UTC()); err != nil {
		return done, "", err
	}
	after := s.cfg.Servers.DifferenceFindings()
	for _, f := range before {
		if !slices.ContainsFunc(after, func(g health.Finding) bool { return g.Server == f.Server }) {
			done.Notes = append(done.Notes, "The finding "+f.ID+" of "+f.Server+" has ended.")
		}
	}
	for _, f := range after {
		done.Notes = append(done.Notes, f.Server+" has the finding "+f.ID+": "+f.Text+". Next: "+f.Next+".")
	}
	done.Notes = append(done.Notes, suspectNotes(suspected, s.cfg.Servers.Comparisons(), c)...)
	return done, fmt.Sprintf("record a comparison of %s: %d tables are different", c.Replica, c.Different), nil
}

func (s *Server) recordCompareRun(ctx context.Context, _ *http.Request, run roster.CompareRun) (string, error) {
	const maxHost = 255
	if run.Machine == "" || len(run.Machine) > maxHost {
		return "", fail(api.CodeBadRequest, "the outcome needs the name of a machine")
	}
	return fmt.Sprintf("record the regular comparison on %q", run.Machine),
		s.cfg.Servers.RecordCompareRun(ctx, run, time.Now().UTC())
}

// suspectNotes says which doubts about the two servers of a comparison have ended, and which stay.
func suspectNotes(before, after []roster.Compared, c roster.Result) (notes []string) {
	var open []distrust.Record
	for _, server := range after {
		open = append(open, server.Suspects...)
	}
	for _, server := range before {
		for _, x := range server.Suspects {
			i := slices.IndexFunc(open, func(now distrust.Record) bool { return now.ID == x.ID })
			switch {
			case server.UUID != c.Replica && server.UUID != c.Source:
			case i >= 0:
				notes = append(notes, server.Server+" may still have wrong rows in "+open[i].Names()+", because "+
					x.Why()+". `kingbus check` says how to end that.")
			case x.Reason == distrust.Tested:
				notes = append(notes, "The finding backup_test_failed of "+server.Server+" has ended. "+
					"Its backups until now keep their doubt, so make a new one.")
			default:
				notes = append(notes, "At "+server.Server+", the doubt about "+x.Names()+" has ended. "+
					"Its backups from that time keep the doubt.")
			}
		}
	}
	return notes
}

// acceptDifferences accepts the different rows of a server, which may be down. "" stands for all servers.
func (s *Server) acceptDifferences(ctx context.Context, name string) (found health.Findings, _ string, _ error) {
	for _, f := range s.cfg.Servers.DifferenceFindings() {
		if name == "" || f.Server == name {
			f.Accepted = true
			found = append(found, f)
		}
	}
	if len(found) == 0 {
		return nil, "", NewError(api.CodeNotFound,
			fmt.Sprintf("%.80s has no finding %s", cmp.Or(name, "the cluster"), health.RowsDiffer),
			"`kingbus check` shows the findings")
	}
	return found, "accept the finding " + health.RowsDiffer, s.cfg.Servers.Accept(ctx, found)
}
