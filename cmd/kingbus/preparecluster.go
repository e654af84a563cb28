package main

import (
	"context"
	"net/http"
	"strings"

	"kingbus/internal/admin"
	"kingbus/internal/check"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/prepare"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/variable"
	"kingbus/internal/switchover"
)

// preparedCluster implements prepare.Cluster with the API of a node.
type preparedCluster struct{ *client }

func (c preparedCluster) View(ctx context.Context) (prepare.View, error) {
	st, err := c.status(ctx)
	if err != nil {
		return prepare.View{}, err
	}
	var followed admin.Followed
	_, err = c.read(ctx, sourcePath, &followed)
	s := st.Source
	view := prepare.View{
		Source: s.Address, Stopped: followed.Stopped, Executed: st.Stream.Executed, Purged: st.Stream.Purged,
		UUID: st.Node.ServerUUID, ServerID: st.Node.ServerID, Voters: st.Cluster.Voters(),
		Problem: strings.TrimSuffix(s.Error+"; "+s.NextStep, "; "),
	}
	addVoters(&view, st.Voters)
	switch {
	case s.Connected:
		view.Connected, view.SemiSync = true, s.SemiSync
	case s.LeaderSemiSync != nil:
		view.Connected, view.SemiSync = true, *s.LeaderSemiSync
	default:
		view.SemiSync.Mode = s.SemiSync.Mode
	}
	_, _ = c.read(ctx, acceptedPath, &view.Accepted) // an older node has none
	var variables []variable.Shown
	if err == nil {
		_, err = c.read(ctx, variablesPath, &variables)
	}
	for _, v := range variables {
		view.Rewinds = view.Rewinds || v.Setting == "rejoin" && v.Value == variable.RejoinRewind
	}
	return view, err
}

// addVoters adds the logins of the voters to a view.
func addVoters(view *prepare.View, voters []check.Voter) {
	for _, v := range voters {
		link, tried := false, true
		for _, l := range v.Logins {
			link, tried = link || l.Link, tried && l.Tried
			switch text := "node " + v.Name + ": " + l.Error; {
			case l.Code == "":
			case l.Link:
				view.NoLink = append(view.NoLink, text)
			default:
				view.NoLogin = append(view.NoLogin, l.Server+", "+text)
			}
		}
		if v.Silent {
			view.NoLogin = append(view.NoLogin, "node "+v.Name+" does not report whether it can log in")
		} else if !link || !tried {
			view.Untried = append(view.Untried, v.Name)
		}
	}
}

func (c preparedCluster) Clients(ctx context.Context) (clients []prepare.Client, err error) {
	var topology admin.Topology
	_, err = c.read(ctx, "/api/v1/topology", &topology)
	for _, r := range topology.Readers {
		clients = append(clients, prepare.Client{
			User: r.User, Address: r.Address, UUID: r.UUID, Name: r.Name, ServerID: r.ServerID,
		})
	}
	return clients, err
}

func (c preparedCluster) Managed(ctx context.Context) (servers []mysqlctl.Server, err error) {
	var list []switchover.Listed
	_, err = c.read(ctx, serversPath, &list)
	for _, l := range list {
		servers = append(servers, l.Server)
	}
	return servers, err
}

func (c preparedCluster) SetSource(ctx context.Context, s mysqlctl.Server, start string) error {
	change := follow.Change{Host: &s.Host, Port: &s.Port, User: &s.User, Password: &s.Password}
	if start != "" {
		change.Start = &start
	}
	if s.CA != "" {
		change.SSL, change.SSLCA = new(true), &s.CA
	}
	return c.change(ctx, http.MethodPatch, sourcePath, change)
}

func (c preparedCluster) Start(ctx context.Context) error {
	return c.change(ctx, http.MethodPost, sourcePath+"/start", nil)
}

func (c preparedCluster) Add(ctx context.Context, s mysqlctl.Server) error {
	return c.change(ctx, http.MethodPost, serversPath, s)
}

func (c preparedCluster) Rejoin(ctx context.Context, name string) error {
	err := c.change(ctx, http.MethodPost, serverPath(name)+"/rejoin", nil)
	if answered(err, admin.CodeSurplus) {
		return prepare.Final(err)
	}
	return err
}

// newCluster is a cluster that has nothing yet, for a plan that is not applied.
type newCluster struct{ prepare.Cluster }

func (newCluster) View(context.Context) (prepare.View, error)         { return prepare.View{}, nil }
func (newCluster) Clients(context.Context) ([]prepare.Client, error)  { return nil, nil }
func (newCluster) Managed(context.Context) ([]mysqlctl.Server, error) { return nil, nil }
