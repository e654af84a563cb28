package verdict

import (
	"slices"
	"strings"
)

// Port is a node whose primary-listen may pass responses of the source unchecked.
type Port struct {
	Node string
	// Refusal is why the source refuses the session for the checks. If it is "", the checks have not begun.
	Refusal string
}

// Cause returns why the port does not check.
func (p Port) Cause() string {
	if p.Refusal == "" {
		return "its checks have not begun yet"
	}
	return "the source cannot spare a session for its checks (" + Plain(p.Refusal) + ")"
}

// FaultyPorts returns those of Facts.Ports that should check. A port checks only a source that promises something.
func (f Facts) FaultyPorts() []Port {
	if !f.Managed || f.Follow || f.Emergency {
		return nil
	}
	promises := f.Guarantee != nil && len(f.Guarantee.Risks) == 0
	return slices.DeleteFunc(slices.Clone(f.Ports), func(p Port) bool { return p.Refusal == "" && !promises })
}

// portDoubt returns why clients of primary-listen may have a confirmation that kingbus lacks, or "".
func portDoubt(f Facts) string {
	ports := f.FaultyPorts()
	if len(ports) == 0 || f.Ending == EndRead || f.Ending == EndCrash && !f.MariaDB { // no false one was sent
		return ""
	}
	var names []string
	for _, p := range ports {
		if p.Refusal == ports[0].Refusal {
			names = append(names, p.Node)
		}
	}
	return "primary-listen of " + strings.Join(names, ", ") + " may pass a confirmation that kingbus lacks, because " +
		ports[0].Cause()
}
