package operate

import (
	"context"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/base/lookup"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/mysql/service"
	"kingbus/internal/setup/prepare"
	"kingbus/internal/setup/schedule"
)

// Each command of docs/add-machine.md prints the next one. This file has those that depend on the cluster. They are
// only advice, so an error leaves them out.

// afterRemove returns the lines that lead from a removed server to its replacement.
func afterRemove(ctx context.Context, c *cli.Client, name string, removed fleet.Listed) (lines []string) {
	group, err := api.OpGetCluster.Call(ctx, c.Client)
	here, _, unknown := net.SplitHostPort(group.Address)
	if err != nil || unknown != nil || removed.Source {
		return nil
	}
	for _, m := range group.Members {
		if host, _, _ := net.SplitHostPort(m.Address); !m.Up && (host == removed.Host || m.Name == name) {
			lines = append(lines, "if its machine is lost for good, also run `kingbus node remove "+
				input.Shell(m.Name)+"`")
		}
	}
	if settings, _ := os.ReadFile(schedule.SettingsFile); strings.Contains(string(settings), "--from") {
		lines = append(lines, "the backup timer has a fixed list of servers. To let it follow the cluster, run "+
			"`kingbus backup schedule --replace from` on each machine that has one")
	}
	_, port, err := net.SplitHostPort(c.Local.Admin.Listen)
	if err == nil && port != strconv.Itoa(cli.DefaultAdminPort) {
		here = net.JoinHostPort(here, port)
	}
	return append(lines, "to replace it with a new MACHINE, follow docs/add-machine.md, which begins with "+
		"`kingbus node token | ssh MACHINE kingbus join "+input.Shell(here)+"`")
}

// AfterJoin returns the next step on a new node whose machine, host, has a server that is still to become a
// replica. Otherwise, command is "".
func AfterJoin(ctx context.Context, c *cli.Client, host string) (purpose, command string) {
	ctx, cancel := context.WithTimeout(ctx, 3*describeTime)
	defer cancel()
	if _, err := service.Find(ctx, ""); err != nil {
		return "", ""
	}
	listed, _ := api.OpListServers.Call(ctx, c.Client)
	i := slices.IndexFunc(listed, func(l fleet.Listed) bool { return l.Source })
	if i < 0 || slices.ContainsFunc(listed, func(l fleet.Listed) bool { return lookup.IsOwn(ctx, l.Host) }) {
		return "", ""
	}
	return "To make the server on this machine a replica, run this on " + cli.Printable(listed[i].Host),
		"kingbus server options --all --show-secrets | ssh " + input.Shell(host) +
			" kingbus server install --options - --before-copy --bind-address 0.0.0.0 --restart"
}

// afterPrepare returns the lines that give the machines of new replicas the timer that this machine has.
func afterPrepare(ctx context.Context, plan *prepare.Plan) (text string) {
	if _, err := os.Stat(schedule.PasswordFile); err != nil {
		return ""
	}
	for _, host := range plan.NewHosts() {
		if !lookup.IsOwn(ctx, host) {
			text += "\nNext: run `ssh " + cli.Printable(input.Shell(host)) +
				" kingbus backup schedule --password-file - < " + schedule.PasswordFile + "`."
		}
	}
	return text
}
