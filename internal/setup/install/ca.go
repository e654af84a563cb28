package install

import (
	"context"
	"fmt"
	"path/filepath"

	"kingbus/internal/base/machine"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
)

// ClusterCA is the CA with which managed replicas verify the nodes.
type ClusterCA struct {
	// PEM is its certificate, and Key the fingerprint of its key. Both are "" if the node has no CA.
	PEM string `json:"pem,omitempty"`
	Key string `json:"key,omitempty"`
	// Files are its copies on the machines of the servers.
	Files roster.CAFiles `json:"files,omitempty"`
}

const tellCAAction = "tell the cluster that this machine has its CA, so that a replica here verifies the nodes"

func (f *facts) caPath() string { return filepath.Join(f.certDir(), mysqlctl.ClusterCAFile) }

func (f *facts) lookAtCA(ctx context.Context) (err error) {
	if f.Cluster == nil {
		return nil
	}
	if f.ca, err = f.Cluster.CA(ctx); err != nil {
		return fmt.Errorf("ask the cluster for its CA: %w", err)
	}
	return f.lookAtSiteCertificate(ctx)
}

// planCA also serves a source, which may become a replica. It replaces the CA of a lost cluster.
func (p *plan) planCA() {
	p.planSiteCertificate()
	if p.ca.PEM == "" {
		return
	}
	hostname, port := p.hostname, p.now.Get("port")
	if p.state != nil {
		hostname, port = p.running("hostname"), p.running("port")
	}
	file := roster.CAFile{Server: roster.Machine(hostname, port), Path: p.caPath(), CA: p.ca.Key}
	file.Clients = p.site.clientCAs()
	if p.files[file.Path].Text != p.ca.PEM {
		p.add(&p.keys, machine.File{Path: file.Path, Text: p.ca.PEM, Mode: 0o644}, p.ca.PEM)
	}
	recorded := p.ca.Files.Of(p.inCluster.listed.Name, file.Server)
	if recorded.Path != file.Path || recorded.CA != file.CA || recorded.Clients != file.Clients {
		p.caFile = file
		p.out.Actions = append(p.out.Actions, tellCAAction)
	}
}
