package admin

import (
	"context"
	"net/http"
	"slices"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/variable"
)

func (s *Server) check(r *http.Request) (check.Report, error) {
	servers, err := s.inspect(r.Context())
	if err != nil {
		return check.Report{}, err
	}
	st := s.snapshot() // after the inspection, which can take seconds
	c := s.clusterOf(st)
	if len(s.tableGrants()) > 0 {
		c.Stopped = stoppedByFilter(s.reports(st))
	}
	c.Source, c.Servers = servers.Source.Address, servers
	return check.OfCluster(c), nil
}

// inspect asks the MySQL servers what they lack.
func (s *Server) inspect(ctx context.Context) (check.Servers, error) {
	if s.cfg.Inspect == nil {
		return check.Servers{}, nil
	}
	return s.cfg.Inspect(ctx)
}

// clusterOf returns the input of the findings, without the MySQL servers.
func (s *Server) clusterOf(st api.Status) check.Cluster {
	c := check.Cluster{
		Facts: factsOf(st.Source), Summary: *st.Verdict, Source: st.Source.Address, Leaderless: st.Cluster.Stale,
		Members: st.Cluster.Members, LinkNext: st.Source.NextStep, SemiSync: semiSyncOf(st.Source),
		Upstream: st.Source.Upstream, Archive: st.Archive, Reads: st.Reads, Slots: st.Slots, Kept: st.Source.Kept,
		Node: st.Cluster.Name, NotReady: st.Reasons, StoresNothing: len(fullOf(st.Cluster)) > 0, Voters: st.Voters,
		Encryption: st.Encryption, Placement: st.Placement, Held: st.Upgrade != nil && st.Upgrade.Held,
		Corrupt: st.Cluster.Damaged > 0, Comparing: s.cfg.Servers.CompareFindings(time.Now()),
	}
	if g := st.Cluster; g.Stale && g.Installing == nil && g.Role != api.RoleWaiting { // the last reason says only that
		c.NotReady = st.Reasons[:max(0, len(st.Reasons)-1)]
	}
	if d := st.Disk; d.Error == "" && d.Free < d.Reserve {
		c.FullDir = d.Dir
	}
	if sw, _ := s.cfg.Servers.Switch(); sw != nil && !sw.Ended() { // an error is in the status of the source
		c.SwitchStep, c.SwitchTo = string(sw.Step), sw.To
	}
	if st.Source.State != source.StateWaiting { // otherwise, the error is an old one
		c.LinkError = st.Source.Error
	}
	c.Maintenance, c.Removed = s.maintenanceOf(st.Cluster), s.removedNodes(st.Cluster)
	if s.cfg.Notifier != nil {
		c.Notifying = s.cfg.Notifier.Findings(c.Members)
	}
	if s.cfg.Logins != nil {
		c.Rotating, c.Exposure = s.cfg.Logins.Rotating(), s.cfg.Logins.Exposure()
	}
	variables := s.cfg.Variables.Show()
	is := func(setting, value string) bool {
		return slices.ContainsFunc(
			variables,
			func(v variable.Shown) bool { return v.Setting == setting && v.Value == value },
		)
	}
	if st.Source.Facts == nil { // without a source, the facts lack the settings
		c.Facts.Auto, c.Facts.Follow = is("failover", variable.FailoverAuto), is("failover", variable.FailoverFollow)
	}
	c.Acknowledges, c.Retains = is("semi-sync", "ON"), !is("retain-age", "0") || !is("retain-size", "0")
	accounts := s.cfg.Users.Table().All()
	c.TableReaders = slices.ContainsFunc(accounts, func(a account.Account) bool {
		return a.Partial() || a.Privileges&account.Reads != 0
	})
	tools := slices.DeleteFunc(accounts, func(a account.Account) bool {
		const needs = account.ReplicationSlave | account.ReplicationClient | account.Select
		return a.Locked || a.Listed()&needs != needs
	})
	c.CDCAccount = len(tools) > 0
	c.OwnLogins = slices.ContainsFunc(tools, func(a account.Account) bool {
		return a.Partial() || a.ReadsLogin.User != ""
	})
	return c
}
