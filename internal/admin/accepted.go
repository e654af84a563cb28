package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/storage/archive/backups"
)

func (s *Server) acceptedFindings(*http.Request) (health.Accepted, error) {
	return append(health.Accepted{}, s.cfg.Servers.Accepted()...), nil
}

func (s *Server) acceptFinding(
	ctx context.Context, _ *http.Request, ask api.AcceptFinding,
) (health.Findings, string, error) {
	switch ask.ID {
	case check.BackupTestFailed:
		return s.acceptDrifts(ctx, ask.Server)
	case health.RowsDiffer:
		return s.acceptDifferences(ctx, ask.Server)
	}
	servers, err := s.inspect(ctx)
	if err != nil {
		return nil, "", err
	}
	if ask.ID == health.PartialReplica {
		return s.removeMark(ctx, servers.Partial, ask.Server)
	}
	all := slices.Concat(servers.Source.Findings, check.OfSetups(servers), s.cfg.Servers.CompareFindings(time.Now()))
	for _, replica := range servers.Replicas {
		all = append(all, replica.Findings...)
	}
	var found health.Findings
	var fixed error
	for _, f := range all {
		switch {
		case f.ID != ask.ID || ask.Server != "" && f.Server != ask.Server:
		case f.Acceptable:
			f.Accepted = true
			found = append(found, f)
		default:
			fixed = fail(api.CodeConflict, "this finding cannot be accepted. "+f.Server+": "+f.Line())
		}
	}
	if len(found) == 0 {
		none := fmt.Errorf("%.80s has no finding %.80q that can be accepted", cmp.Or(ask.Server, "the cluster"), ask.ID)
		return nil, "", cmp.Or(fixed, error(&failure{api.CodeNotFound, none, "`kingbus check` shows the findings"}))
	}
	return found, "accept the finding " + ask.ID, s.cfg.Servers.Accept(ctx, found)
}

// acceptDrifts accepts that the rows of a server have differed in a backup test. "" stands for all such servers.
func (s *Server) acceptDrifts(ctx context.Context, name string) (found health.Findings, _ string, _ error) {
	st := s.cfg.Status()
	var named []backups.Drifted
	if st.Archive != nil && st.Archive.Backups != nil {
		named = slices.DeleteFunc(slices.Clone(st.Archive.Backups.Drifted), func(d backups.Drifted) bool {
			return name != "" && name != d.Managed && name != d.Server
		})
	}
	if len(named) == 0 {
		return nil, "", NewError(api.CodeNotFound,
			fmt.Sprintf("%.80s has no finding backup_test_failed that can be accepted", cmp.Or(name, "the cluster")),
			"only different rows of a replica can be accepted. `kingbus check` shows the findings")
	}
	for _, d := range named {
		shown := func(stored backups.Drift) bool { return stored.Found.Equal(d.Found) }
		ended, err := s.cfg.Servers.EndDrifts(ctx, shown, backups.DriftAccepted)
		if err != nil {
			return nil, "", err
		}
		if len(ended) == 0 {
			return nil, "", NewError(api.CodeConflict,
				"the finding has just ended, or the leader has not stored it yet", "see `kingbus check`, and try again")
		}
		found = append(found, health.Finding{
			ID: "backup_test_failed", Server: cmp.Or(d.Managed, d.Server), Acceptable: true, Accepted: true,
			Text: "its rows have differed in a backup test. Its backups until now keep a doubt, so make a new one",
		})
	}
	return found, "accept the finding " + check.BackupTestFailed, nil
}

// removeMark removes the mark of one partial replica. It needs the name, because that cannot be revoked.
func (s *Server) removeMark(ctx context.Context, marks health.Findings, name string) (health.Findings, string, error) {
	for _, f := range marks {
		if f.Server == name {
			f.Acceptable, f.Accepted = true, true
			found := health.Findings{f}
			return found, "accept the finding " + f.ID + " of " + name, s.cfg.Servers.Accept(ctx, found)
		}
	}
	return nil, "", NewError(api.CodeNotFound, fmt.Sprintf("no partial replica has the name %.80q", name),
		"name one of those that `kingbus check` shows")
}
