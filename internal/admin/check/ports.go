package check

import (
	"fmt"

	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
)

// ports adds the nodes whose primary-listen does not check responses, although it should.
func (f *findings) ports(c Cluster) {
	for _, p := range c.Facts.FaultyPorts() {
		found := health.Finding{
			ID: "port_unchecked", About: health.AboutNode, Name: p.Node, Brief: "checks no responses",
			Goals: goals(health.NoLoss), Unknown: true, Explained: true,
			Text: "primary-listen may pass a confirmation that kingbus lacks, because " + p.Cause(),
			Next: "check again in some seconds. If this lasts, run `kingbus status` on " + p.Node,
		}
		if p.Refusal != "" {
			found.Next = "allow the account of the link more connections, or remove the cause that the error " +
				"names. The nodes notice that within 15 s"
		}
		f.block(found)
	}
}

// paths adds the ports that cannot forward, and the sessions that nodes have left at the source.
func (f *findings) paths(c Cluster) {
	for _, p := range c.Facts.Paths {
		if p.Fault != "" && !p.Down {
			f.warn(health.Finding{
				ID: "port_fails", About: health.AboutNode, Name: p.Node, Brief: "forwards no applications",
				Text: "it cannot forward new connections, because it " + p.Fault, Next: verdict.PathNext,
			})
		}
	}
	for _, o := range c.Facts.Orphans {
		found := health.Finding{
			ID: "orphaned_sessions", About: health.AboutNode, Name: o.Node, Brief: "has left sessions", Text: o.Text(),
			Server: c.Source, Unknown: o.Count == 0, Explained: o.Harm != "",
			Next: "find them in SHOW PROCESSLIST at the source, and KILL those whose client is gone. Do not kill a " +
				"session that waits for semi-sync. Then check again",
		}
		for _, id := range o.IDs {
			found.SQL = append(found.SQL, fmt.Sprintf("KILL %d", id))
		}
		f.warn(found)
	}
}
