package check

import "kingbus/internal/health"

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
