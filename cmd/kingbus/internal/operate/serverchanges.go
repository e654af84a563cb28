package operate

import (
	"context"
	"slices"
	"strings"
	"time"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/variable"
)

// The commands that add, remove and rejoin a server print what kingbus changes on it.

// describeTime limits how long such a command waits for the state of the servers.
const describeTime = 5 * time.Second

// managedServer is what the changes on a server depend on.
type managedServer struct {
	fleet.Listed
	// follow reports whether kingbus_failover is "follow".
	follow bool
}

// describeServer asks the node about a managed server.
func describeServer(ctx context.Context, c *cli.Client, name string) (managedServer, error) {
	ctx, cancel := context.WithTimeout(ctx, describeTime)
	defer cancel()
	server, err := remote.Server{Client: c.Client, Name: name}.Read(ctx)
	if err != nil {
		return managedServer{}, err
	}
	variables, err := api.OpListVariables.Call(ctx, c.Client)
	follow := slices.ContainsFunc(variables, func(v variable.Shown) bool {
		return v.Name == "kingbus_failover" && strings.EqualFold(v.Value, variable.FailoverFollow)
	})
	return managedServer{server, follow}, err
}

// writeChanges writes the result of a command, and below it the changes on the server. unknown is
// the error of describeServer.
func writeChanges(out cli.Printer, result string, changes []string, unknown error) error {
	return out.Done(result, orUnknown(changes, unknown)...)
}

func orUnknown(changes []string, unknown error) []string {
	if unknown != nil {
		return []string{"the changes on the server are unknown: " + unknown.Error()}
	}
	return changes
}

// added returns what the leader changes on a server from now on.
func (s managedServer) added() []string {
	switch {
	case s.Unguarded != "":
		return []string{"kingbus changes nothing on it, and can only follow it: " + s.Unguarded}
	case s.follow:
		return []string{"kingbus changes nothing on it while the setting failover is follow"}
	case s.Maria() && s.Source:
		return []string{"if it starts read-only, kingbus makes it writable when it follows it"}
	case s.Maria():
		return []string{"kingbus turns rpl_semi_sync_master_enabled off while it is a read-only replica"}
	case s.Source && s.State.Replicating:
		return []string{"kingbus changes nothing on it while it replicates from another server"}
	case s.Source:
		return []string{
			"kingbus persists read_only = ON and super_read_only = ON on it, for its next start",
			"after each start, it refuses writes until kingbus follows it again",
			"if no node runs then, make it writable with SET GLOBAL read_only = OFF",
		}
	}
	return []string{"nothing was changed on it; kingbus restarts its replication after a failed login at a node"}
}

// removed returns what the removal has changed on a server.
func (s managedServer) removed() []string {
	switch {
	case s.Source && !s.Maria() && s.Unguarded == "":
		return []string{"read_only and super_read_only are no longer persisted, so it starts writable, " +
			"unless its configuration file sets them"}
	case s.Source && s.Maria():
		return []string{"if it starts read-only, kingbus no longer makes it writable"}
	}
	return []string{"its replication and its read_only setting stay as they are"}
}

// rejoined returns what a rejoin has changed on a server.
func (s managedServer) rejoined() []string {
	changes := []string{
		"read_only and super_read_only are ON and persisted, and semi-sync as a source is off",
		"it replicates with an account that kingbus has created, and replica_net_timeout is at most 5 s",
	}
	if s.Maria() {
		changes = []string{
			"read_only is ON, and semi-sync as a source is off",
			"it replicates with an account that kingbus has created",
		}
	}
	for _, f := range s.Findings {
		if f.ID == health.CrashedRelaxed || f.ID == health.CrashedTables {
			changes = append(changes, "warning: "+f.Line())
		}
	}
	uuid, err := gtid.ParseUUID(s.UUID)
	own := s.Errant.FilterUUID(uuid) // others may have come from a node that is ahead of this one
	if err == nil && !own.IsEmpty() {
		changes = append(changes, "it keeps errant transactions that change no data: "+own.Line(),
			"it can become the source as long as its binlog has them")
	}
	return changes
}
