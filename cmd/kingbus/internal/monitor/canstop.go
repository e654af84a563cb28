package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

// canStop runs `kingbus instances --can-stop`. The packages call it before they are removed.
func canStop(ctx context.Context, p cli.Process, names []string) error {
	if len(names) == 0 {
		return cli.UsageError("--can-stop needs a name: `kingbus instances` lists them")
	}
	known, err := cli.InstanceNames(p)
	if err != nil {
		return cli.WithCode(cli.ExitFailed, err)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return cli.UsageError("--can-stop %.64q: the instances on this machine are: %s", name,
				cli.OrNone(strings.Join(known, ", ")))
		}
	}
	if err := CheckMajorities(askInstances(ctx, p, names)); err != nil {
		return cli.WithCode(cli.ExitFailed, err)
	}
	_, err = fmt.Fprintln(p.Stdout, "each cluster keeps its majority")
	return cli.WithCode(cli.ExitFailed, err)
}

// CheckMajorities returns an error for each cluster that may have no majority when all these nodes have stopped.
func CheckMajorities(stopping []LocalInstance) error {
	var errs []error
	var clusters []api.Cluster
	nodes := map[uint64][]string{} // by cluster
	for _, i := range stopping {
		if i.Status == nil {
			errs = append(errs, fmt.Errorf("the instance %s cannot be asked, so its cluster's majority is unknown. "+
				"Run `kingbus node list` on another node. The cause: %s", i.Name, cli.Printable(i.Error)))
			continue
		}
		c := i.Status.Cluster
		if len(c.Members) == 0 { // the node has not joined yet
			continue
		}
		if nodes[c.ID] == nil {
			clusters = append(clusters, c)
		}
		nodes[c.ID] = append(nodes[c.ID], c.Name)
	}
	for _, c := range clusters {
		left := 0
		for _, m := range c.Members {
			// A node that has just stopped is still up for some seconds, but has no connection.
			stores := m.Up && m.Error == "" && !m.Full && !m.Hangs && m.Installing == nil
			if stores && !m.Learner && !slices.Contains(nodes[c.ID], m.Name) {
				left++
			}
		}
		if left <= c.Voters()/2 {
			errs = append(errs, fmt.Errorf("without %s, the cluster has no majority: %d of %d voters can store the "+
				"binlog. With semi-sync, commits at the source then wait. See `kingbus node list`",
				cli.Printable(strings.Join(nodes[c.ID], ", ")), left, c.Voters()))
		}
	}
	return errors.Join(errs...)
}
