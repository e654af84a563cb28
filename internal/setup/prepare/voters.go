package prepare

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// refusedFor is how long awaitVoters waits for a node that cannot log in at the source.
const refusedFor = 15 * time.Second

// awaitVoters waits until each voter has logged in at the source. Otherwise, commits would hang as soon as
// the leader is down.
func (p *Plan) awaitVoters(ctx context.Context, op Operator) error {
	began := time.Now()
	return await(ctx, op, func(ctx context.Context) error {
		view, err := p.connected(ctx)
		switch {
		case err != nil:
			return err
		case len(view.Untried) > 0:
			return fmt.Errorf("these nodes have not tried to log in yet: %s", strings.Join(view.Untried, ", "))
		case len(view.NoLink) > 0:
			err = fmt.Errorf("commits must not wait for nodes that cannot log in at the source: %s. Fix that, "+
				"and run `kingbus check`, which tries again", strings.Join(view.NoLink, "; "))
			if time.Since(began) > refusedFor {
				return Final(err)
			}
			return err
		}
		for _, text := range view.NoLogin {
			op.Note("warning: " + text)
		}
		return nil
	})
}
