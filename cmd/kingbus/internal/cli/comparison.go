package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/cluster"
)

// Verify lets the node compare its log with the other nodes.
func (c *Client) Verify(ctx context.Context, shown *Progress) (cluster.Verified, error) {
	defer shown.End()
	last, err := api.OpVerifyCluster.Call(ctx, c.Client, api.None{}, func(l api.VerifyLine) error {
		shown.Show("comparing", l.Entry, l.Last)
		return nil
	})
	if err != nil {
		return cluster.Verified{}, WorkError("comparison", err)
	}
	return *last.Result, nil
}

// Compared reports whether d is a real difference. Otherwise a node could not be compared.
func Compared(d cluster.Difference) bool { return d.To > 0 }

// PrintVerified prints the result of a comparison.
func PrintVerified(out io.Writer, v cluster.Verified) error {
	var b strings.Builder
	entries := fmt.Sprintf("%d entries, %d to %d", v.To+1-min(v.From, v.To+1), v.From, v.To)
	if v.From > v.To {
		entries = "no entries, because no entry is on all nodes"
	}
	if len(v.Nodes) == 0 {
		fmt.Fprintf(&b, "no other node was compared; read %s, of this node\n", entries)
	} else {
		fmt.Fprintf(&b, "compared this node with %s: %s\n", strings.Join(v.Nodes, ", "), entries)
	}
	for _, d := range v.Differences {
		if Compared(d) {
			fmt.Fprintf(&b, "DIFFERENT: %s, entries %d to %d: %s\n", d.Node, d.From, d.To, Printable(d.Error))
		} else {
			fmt.Fprintf(&b, "not compared: %s: %s\n", d.Node, Printable(d.Error))
		}
	}
	if len(v.Differences) == 0 {
		fmt.Fprintf(&b, "no difference, and every checksum is correct\n")
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// VerifyError returns the error for the result of a comparison, with its exit code.
func VerifyError(v cluster.Verified) error {
	different, missing := 0, 0
	for _, d := range v.Differences {
		if Compared(d) {
			different++
		} else {
			missing++
		}
	}
	switch {
	case different > 0 && len(v.Nodes) == 0:
		return WithCode(ExitDamage, fmt.Errorf("differences: %d. No other node was compared, so this node may have "+
			"the last copy of the binlog. Keep its data directory, "+
			"and see docs/errant-transactions.md#corrupt-data", different))
	case different > 0:
		return WithCode(ExitDamage, fmt.Errorf("differences: %d. Run the command again first, because nodes repair "+
			"corrupted entries by themselves. If differences remain, run it on another node, too (--admin-listen), to "+
			"find the one that differs from all others. Remove that node, empty its data directory, and add it again",
			different))
	case missing > 0:
		return WithCode(ExitFailed, fmt.Errorf("nodes that were not compared: %d; start them, and try again", missing))
	}
	return nil
}
