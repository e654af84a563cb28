// Package remote has the procedures that take several requests to a node: the rewind and the rebuild of a
// server, the replay of a restore, and what package prepare needs of a cluster. They decide what is sent
// next, and when to give up. Their callers ask the operator, and print.
package remote

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/acking"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
	"kingbus/internal/settings/variable"
	"kingbus/internal/setup/prepare"
)

// Cluster implements prepare.Running with the API of a node.
type Cluster struct{ Client *api.Client }

// View implements prepare.Cluster.
func (c Cluster) View(ctx context.Context) (prepare.View, error) {
	st, err := api.OpGetStatus.Call(ctx, c.Client)
	if err != nil {
		return prepare.View{}, err
	}
	followed, err := api.OpGetSource.Call(ctx, c.Client)
	s := st.Source
	view := prepare.View{
		Source: s.Address, Stopped: followed.Stopped, Executed: st.Stream.Executed, Purged: st.Stream.Purged,
		UUID: st.Node.ServerUUID, ServerID: st.Node.ServerID, Voters: st.Cluster.Voters(),
		Problem: strings.TrimSuffix(s.Error+"; "+s.NextStep, "; "), Left: followed.Left,
	}
	if user := followed.Said.User; user != nil {
		view.User = *user
	}
	view.Plaintext = s.TLSMode == wire.TLSDisabled.String()
	if st.Archive != nil {
		view.Archive, view.ArchiveFinal, view.ArchiveError = true, st.Archive.Final, st.Archive.Error
	}
	if v := st.Verdict; v != nil && v.Syncs != nil {
		view.MaySkip, view.SkipsBinlogSync = true, v.Syncs.Code == verdict.SyncsInnoDB
	}
	addVoters(&view, st.Voters)
	view.PlainNodes = check.PlainNodes(st.Cluster.Members, st.Encryption)
	switch {
	case s.Connected:
		view.Connected, view.SemiSync = true, s.SemiSync
	case s.LeaderSemiSync != nil:
		view.Connected, view.SemiSync = true, *s.LeaderSemiSync
	default:
		view.SemiSync.Mode = s.SemiSync.Mode
	}
	view.Accepted, _ = api.OpListAcceptedFindings.Call(ctx, c.Client) // without them, prepare only reports more
	var variables []variable.Shown
	if err == nil {
		variables, err = api.OpListVariables.Call(ctx, c.Client)
	}
	for _, v := range variables {
		view.Rewinds = view.Rewinds || v.Setting == "rejoin" && variable.Rewinds(v.Value)
		view.LeavesAlone = view.LeavesAlone || v.Setting == "failover" && v.Value == variable.FailoverFollow
		// Either the leader's report or this node's setting may be old. Both must say off, because a source
		// that keeps semi-sync without kingbus blocks its commits.
		if v.Setting == "semi-sync" && v.Set && v.Value == "ON" && view.SemiSync.Mode == acking.ModeOff {
			view.SemiSync.Mode = acking.ModeAuto
		}
	}
	return view, err
}

// addVoters adds the logins of the voters to a view.
func addVoters(view *prepare.View, voters []check.Voter) {
	for _, v := range voters {
		link, tried := v.Learner, true
		for _, l := range v.Logins {
			if l.Source && l.Server != "" && l.Works() {
				view.Managing++
			}
			link, tried = link || l.Link, tried && l.Tried
			switch text := "node " + v.Name + ": " + l.Error; {
			case l.Code == "":
			case l.Link && !v.Learner:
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

// reportsWait is how long a procedure waits for the reports of the nodes.
const reportsWait = 5 * time.Second

// Topology waits a while for the reports of all nodes that are up. They begin only after the first request.
func (c Cluster) Topology(ctx context.Context, wait time.Duration) (api.Topology, error) {
	var end time.Time
	for {
		t, err := api.OpGetTopology.Call(ctx, c.Client)
		if end.IsZero() { // the node asks for the reports only after it has waited for the servers
			end = time.Now().Add(wait)
		}
		complete := true
		for _, n := range t.Nodes {
			_, reported := t.Flags[n.Name]
			complete = complete && (reported || !n.Up)
		}
		if err != nil || complete || time.Now().After(end) {
			return t, err
		}
		if !notify.Pause(ctx, 100*time.Millisecond) {
			return t, context.Cause(ctx)
		}
	}
}

// Clients implements prepare.Cluster.
func (c Cluster) Clients(ctx context.Context) (clients []prepare.Client, err error) {
	topology, err := c.Topology(ctx, reportsWait)
	for _, r := range topology.Readers {
		clients = append(clients, prepare.Client{
			User: r.User, Address: r.Address, UUID: r.UUID, Name: r.Name, ServerID: r.ServerID,
		})
	}
	return clients, err
}

// Managed implements prepare.Cluster.
func (c Cluster) Managed(ctx context.Context) (servers []mysqlctl.Server, err error) {
	list, err := api.OpListServers.Call(ctx, c.Client)
	for _, l := range list {
		servers = append(servers, l.Server)
	}
	return servers, err
}

// Findings implements prepare.Cluster.
func (c Cluster) Findings(ctx context.Context, name string) (health.Findings, error) {
	list, err := api.OpListServers.Call(ctx, c.Client)
	for _, l := range list {
		if l.Name == name {
			return l.Findings, err
		}
	}
	return nil, err
}

// SetSource implements prepare.Cluster.
func (c Cluster) SetSource(ctx context.Context, s mysqlctl.Server, start string) error {
	change := follow.Change{Host: &s.Host, Port: &s.Port, User: &s.User, Password: &s.Password}
	if start != "" {
		change.Start = &start
	}
	if s.CA != "" {
		change.SSL, change.SSLCA = new(true), &s.CA
	}
	return api.OpChangeSource.Call(ctx, c.Client, change)
}

// SetLogin implements prepare.Cluster.
func (c Cluster) SetLogin(ctx context.Context, l prepare.Login) error {
	return api.OpChangeSource.Call(ctx, c.Client, follow.Change{User: &l.User, Password: &l.Password})
}

// Start implements prepare.Cluster.
func (c Cluster) Start(ctx context.Context) error {
	return api.OpStartSource.Call(ctx, c.Client, api.StartSource{})
}

// Add implements prepare.Cluster.
func (c Cluster) Add(ctx context.Context, s mysqlctl.Server) error {
	return api.OpAddServer.Call(ctx, c.Client, s)
}

// Rejoin implements prepare.Cluster.
func (c Cluster) Rejoin(ctx context.Context, name string) error {
	err := api.OpRejoinServer.Call(ctx, c.Client, name)
	if api.HasCode(err, api.CodeSurplus) {
		return prepare.Final(err)
	}
	return err
}

// KeepBackupPassword implements prepare.Cluster.
func (c Cluster) KeepBackupPassword(ctx context.Context, q password.Keep) (password.Kept, error) {
	kept, err := api.OpKeepBackupPassword.Call(ctx, c.Client, q)
	if api.HasCode(err, api.CodeBadRequest) {
		err = prepare.Final(err)
	}
	return kept, err
}

// Passwords implements prepare.Running.
func (c Cluster) Passwords(ctx context.Context) (password.Passwords, error) {
	return api.OpReadPasswords.Call(ctx, c.Client, api.None{})
}

// AdvanceRotation implements prepare.Running.
func (c Cluster) AdvanceRotation(ctx context.Context, q password.RotationStage) error {
	err := api.OpAdvanceRotation.Call(ctx, c.Client, q)
	if api.HasCode(err, api.CodeBadRequest) {
		return prepare.Final(err)
	}
	return err
}

// Switching implements prepare.Running.
func (c Cluster) Switching(ctx context.Context) (bool, error) {
	sw, err := api.OpGetSwitchover.Call(ctx, c.Client)
	if api.HasCode(err, api.CodeNotFound) {
		return false, nil
	}
	return err == nil && !sw.Ended(), err
}

// Inconsistent implements prepare.Running.
func (c Cluster) Inconsistent(ctx context.Context) (names []string, err error) {
	list, err := api.OpListServers.Call(ctx, c.Client)
	for _, l := range list {
		if l.Inconsistent {
			names = append(names, l.Name)
		}
	}
	return names, err
}

// Automatic includes a setting that is off only for this node, because the file of another node may differ.
func (c Cluster) Automatic(ctx context.Context) (settings []string, err error) {
	list, err := api.OpListVariables.Call(ctx, c.Client)
	for _, v := range list {
		if (v.Setting == "failover" || v.Setting == "rejoin") && (v.Value != "off" || !v.Set) {
			settings = append(settings, v.Setting)
		}
	}
	return settings, err
}

// TurnOff implements prepare.Running.
func (c Cluster) TurnOff(ctx context.Context, settings []string) error {
	change := api.VariablesChange{Set: map[string]string{}}
	for _, setting := range settings {
		d, known := variable.Lookup(setting)
		if !known {
			return fmt.Errorf("%w: %s", variable.ErrNoVariable, setting)
		}
		change.Set[d.Name] = "off"
	}
	return api.OpChangeVariables.Call(ctx, c.Client, change)
}

// Remove implements prepare.Running.
func (c Cluster) Remove(ctx context.Context, name string) error {
	if err := api.OpRemoveServer.Call(ctx, c.Client, name); !api.HasCode(err, api.CodeNotFound) {
		return err
	}
	return nil
}

// Stop implements prepare.Cluster.
func (c Cluster) Stop(ctx context.Context) error {
	return api.OpStopSource.Call(ctx, c.Client)
}

// Leave implements prepare.Running.
func (c Cluster) Leave(ctx context.Context) error {
	return api.OpLeaveSource.Call(ctx, c.Client)
}

// SetPriority implements prepare.Cluster.
func (c Cluster) SetPriority(ctx context.Context, name string, p mysqlctl.Priority) error {
	return api.OpChangeServer.Call(ctx, c.Client, api.ChangeServer{Priority: &p}, name)
}
