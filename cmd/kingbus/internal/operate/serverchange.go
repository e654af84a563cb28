package operate

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
)

const nextKeyHelp = "public key that the server will get, as sha256:HASH of its DER form; the present key stays " +
	"valid until the server shows this one"

func serverChangeCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "change NAME",
		Short: "Change the priority, the password, the CA or the pinned key of a managed server",
		Long: `Change the priority of a managed server, or how the nodes log in at it. Replication goes on.

The node tries a new password or CA first, and keeps the old one if the login fails. If the
cluster stores the same account for the link to this server, the link gets the password, too.`,
		Example: `  kingbus server change db2 --password-file admin.pw
  kingbus server change backup1 --priority never
  kingbus server change db2 --accept-next-key sha256:…   # before the certificate is renewed`,
		Args: cobra.ExactArgs(1),
	}
	flags := cmd.Flags()
	flags.String("password-file", "", "file with the new password; \"-\" is the standard input, \"\" asks for it")
	flags.String("ssl-ca", "",
		"file on each node with the CA certificates (PEM) that may sign the server's certificate")
	flags.String("accept-key", "",
		"public key of the server's certificate from now on, as the error shows it; \"\" forgets the remembered key")
	flags.String("accept-next-key", "", nextKeyHelp)
	flags.String("cluster-ca", "", "`PATH` of "+mysqlctl.ClusterCAFile+" on the server's machine, if you have copied "+
		"the cluster's CA there without 'kingbus server install'")
	var priority *mysqlctl.Priority
	priorityFlag(cmd, func(given mysqlctl.Priority) { priority = &given })
	given := func(name string) *string {
		if !flags.Changed(name) {
			return nil
		}
		return new(flags.Lookup(name).Value.String())
	}
	return cli.Changing(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) (string, error) {
		change := api.ChangeServer{
			CA: given("ssl-ca"), AcceptKey: given("accept-key"), AcceptNextKey: given("accept-next-key"),
			Priority: priority,
		}
		if file := given("password-file"); file != nil {
			password, err := cli.ReadSecret(p, *file)
			if err != nil {
				return "", err
			}
			change.Password = &password
		}
		path := given("cluster-ca")
		if change == (api.ChangeServer{}) && path == nil {
			return "", cli.UsageError("nothing to change; see `kingbus server change --help`")
		}
		err := api.OpChangeServer.Call(ctx, c.Client, change, args[0]) // it also refuses an unknown name
		if err == nil && path != nil {
			err = putCAFile(ctx, c, roster.CAFile{Server: args[0], Path: *path})
		}
		return args[0] + " is changed on all nodes", err
	})
}

// putCAFile tells the cluster that a file has its present CA.
func putCAFile(ctx context.Context, c *cli.Client, f roster.CAFile) error {
	ca, err := c.Cluster().CA(ctx)
	if err != nil {
		return err
	}
	if f.CA = ca.Key; f.CA == "" {
		return errors.New("--cluster-ca needs a cluster with the setting ca-cert, as after `kingbus init`")
	}
	return c.Cluster().PutCAFile(ctx, f)
}
