package node

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/permission"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/upload"
)

// doorsEvery is the time between two calls of watchDoors.
const doorsEvery = time.Second

// doors has what the nodes report about the doors of package permission.
type doors struct {
	section meta.Section[*permission.Report]
	own     atomic.Pointer[permission.Report] // nil until this node knows its cluster
}

// buildDoors begins the exchange of reports. The first one follows with watchDoors.
func (n *Node) buildDoors() {
	n.doors = &doors{section: meta.NewSection[*permission.Report](&n.reports, "doors")}
	n.doors.section.Report(n.doors.own.Load)
	n.variables.Vet = n.vetDoors
}

// vetDoors refuses values that would close the port or the link, because they apply to all nodes at once.
func (n *Node) vetDoors(ctx context.Context, next variable.Values) error {
	if next.PrimaryNetworks == "" && n.variables.Values().PrimaryNetworks != "" && n.port.Exposed() &&
		!n.permissions.Allows(permission.Port) {
		return errors.New("primary-listen would admit nobody without primary-networks. To admit everybody, run " +
			"`kingbus config set primary-networks=0.0.0.0/0,::/0`")
	}
	return n.credentials.TryTLS(ctx, next.SourceTLS)
}

// watchDoors updates the report of this node. The leader then records the permissions, if it has a report of each
// member. A node that is down counts with its last report.
func (n *Node) watchDoors(ctx context.Context) {
	if !n.stream.HasIdentity() {
		return
	}
	group := n.stream.Cluster()
	records := group.Leading() != nil && group.Format() >= formats.Permissions // then it has the latest settings
	own := n.ownDoors()
	n.doors.own.Store(own)
	if !records {
		return
	}
	all := []permission.Report{*own}
	for _, m := range group.Members() {
		if m.Self {
			continue
		}
		r, _ := n.doors.section.Last(m.Name)
		if r == nil {
			return
		}
		all = append(all, *r)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := n.permissions.Record(ctx, all); err != nil {
		n.log.Debug("cannot record the permissions of the upgrade; trying again", "error", err)
	}
}

// ownDoors returns the report of this node.
func (n *Node) ownDoors() *permission.Report {
	r, v := new(permission.Report), n.variables.Values()
	r.Add(permission.Link, v.SourceTLS.Named(), n.usesLinkDoor())
	if n.port.Exposed() {
		r.Add(permission.Port, v.PrimaryNetworks != "", true)
	}
	if a := n.cfg.Archive; a.URL != "" {
		encrypts := a.Recipients != "" || a.IdentityFile != ""
		if open := n.archiver.Archive(); open != nil {
			encrypts = encrypts || upload.Encrypts(n.stream.Settings(), open.Store.String())
		}
		r.Add(permission.ArchiveAt(store.Redacted(a.URL)), encrypts || v.ArchiveUnencrypted, true)
	}
	return r
}

// usesLinkDoor reports whether permission.Link makes a difference for a server at which this node logs in.
func (n *Node) usesLinkDoor() bool {
	setting, _, err := n.follow.Setting()
	host := n.logins.SourceOf(setting).Host
	if err != nil || host == "" { // a recovery from an archive without a key does not bring the source back
		return len(n.stream.Status().Files) > 0
	}
	uses := n.logins.NeedsPermission(setting, host)
	if reads, _, err := net.SplitHostPort(n.variables.Values().ReadsFrom); err == nil {
		uses = uses || n.logins.NeedsPermission(setting, reads)
	}
	servers, _ := n.servers.Store.Servers() // the runner logs the error
	for _, s := range servers {
		setting.CA = s.CA // as after a switch
		uses = uses || n.logins.NeedsPermission(setting, s.Host)
	}
	return uses
}

// defaults returns api.Status.Defaults. Before the format has the permissions, no command could end them.
func (n *Node) defaults() (out []permission.Default) {
	group := n.stream.Cluster()
	if group.Format() < formats.Permissions {
		return nil
	}
	for _, m := range group.Members() {
		r, _ := n.doors.section.Of(m.Name)
		if m.Self {
			m.Name, r = n.cfg.Peers.Name, n.doors.own.Load()
		}
		if r != nil {
			out = append(out, n.permissions.Defaults(m.Name, *r)...)
		}
	}
	return out
}

// allowsPlainArchive implements upload.Config.AllowsPlain.
func (n *Node) allowsPlainArchive() bool {
	return n.variables.Values().ArchiveUnencrypted ||
		n.permissions.Allows(permission.ArchiveAt(store.Redacted(n.cfg.Archive.URL)))
}
