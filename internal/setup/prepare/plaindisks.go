package prepare

import (
	"context"
	"fmt"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
)

// checkDisks refuses to begin to copy the rows of a source that encrypts them to nodes that do not. A cluster that has
// a source already has those rows, and reports them as a finding.
func (p *Plan) checkDisks(ctx context.Context) error {
	if p.opts.PlainDisks || p.view.Source != "" || !p.view.Executed.IsEmpty() || len(p.view.PlainNodes) == 0 {
		return nil
	}
	s, hasTable := p.source(), false
	err := p.on(ctx, s, func(c mysqlctl.Conn) error {
		hasTable = instance.ShowsEncryptedTable(ctx, c)
		return nil
	})
	if what := s.Encrypts(hasTable); err == nil && what != "" {
		return fmt.Errorf("%s encrypts %s, but these nodes would store the same rows as plain text: %s. Give them a "+
			"data key, as docs/security.md#encryption-at-rest describes. If their disks are encrypted in another way, "+
			"add --plain-disks", s.Name, what, strings.Join(p.view.PlainNodes, ", "))
	}
	return err
}
