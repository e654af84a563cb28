package prepare

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// planPriorities gives the servers the priorities of the options. A new server gets its priority when it is added.
func (p *Plan) planPriorities() error {
	var names []string
	for _, s := range p.servers {
		names = append(names, s.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(p.opts.Priorities)) {
		i := slices.Index(names, name)
		if i < 0 {
			return fmt.Errorf("--priority names %.80q, but the servers are %s", name, strings.Join(names, ", "))
		}
		s, priority := p.servers[i], p.opts.Priorities[name]
		if s.managed && s.Priority != priority {
			p.add(Step{
				What:     "give " + name + " the priority " + priority.String(),
				Commands: []string{command("server", "change", name, "--priority", priority.String())},
				run: func(ctx context.Context, _ Operator) error {
					return p.opts.Cluster.SetPriority(ctx, name, priority)
				},
			})
		}
		s.Priority = priority
	}
	return nil
}
