package setup

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/operate"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/base/keys"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/store"
)

// joiner runs `kingbus join`.
type joiner struct {
	*setup
	tokenFile string
	base      string // the API of a node of the cluster
}

const joinHelp = `Add this machine as a node to a cluster that was created with ` + "`kingbus init`" + `. HOST is any
node of that cluster, and PORT is the port of its HTTP API.

You need a token, which ` + "`kingbus node token`" + ` prints on an existing node. This command asks for
it, or reads it from --token-file or the standard input. You cannot give it as an argument,
because all users of a machine can see the arguments of a process.

The machine gets the cluster's settings and secrets, its own certificate, and the group that
owns the archive's directory. The command starts the service, and waits until the node has copied
the binlog. The node is then a voter, which means that it counts towards the majority. If the
command is interrupted, run it again.`

func joinCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join HOST[:PORT]",
		Short: "Make this machine a node of a cluster, with a token",
		Long:  joinHelp,
		Example: `  kingbus join k1                                # asks for the token
  kingbus join k1 --token-file token
  kingbus node token | ssh k2 kingbus join k1    # on k1`,
		Args: cobra.MinimumNArgs(1), // a second argument may be a token, which has its own error
	}
	j := &joiner{}
	cmd.Flags().StringVar(&j.tokenFile, "token-file", "", "`FILE` with the token, or - for the standard input")
	cmd.Flags().String("token", "", "refused")
	cmd.Flags().Lookup("token").Hidden = true
	j.setup = newSetup(cmd, p)
	cli.StrictFlag(cmd, "there are warnings, or the node does not run yet")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("token") || enroll.HasToken(j.tokenFile) || slices.ContainsFunc(args, enroll.HasToken) {
			return cli.WithCode(cli.ExitUsage, errTokenArgument)
		}
		if len(args) > 1 {
			return cli.UsageError("give only one node: the form is `%s`", cmd.UseLine())
		}
		return j.Explain(j.run(cmd.Context(), args[0]))
	}
	return cmd
}

func (j *joiner) run(ctx context.Context, address string) error {
	host, port, err := input.Server(address, cli.DefaultAdminPort)
	if err != nil || input.HasLogin(address) {
		return cli.UsageError("the argument must be HOST or HOST:PORT of a node, like k1 or k1:%d",
			cli.DefaultAdminPort)
	}
	j.base = "https://" + net.JoinHostPort(host, strconv.Itoa(int(port)))
	if err := j.Inspect(); err != nil {
		return err
	}
	if !j.Progress.Installed {
		if err := j.install(ctx); err != nil {
			return err
		}
	}
	cfg, own, err := j.Start(ctx, func(api.Cluster) bool { return true })
	if err != nil {
		return cli.Again(err)
	}
	if own == nil {
		return j.finish(cfg, false, "", nil)
	}
	group, err := j.add(ctx, cfg)
	if err != nil {
		return cli.Again(err)
	}
	var next []nextStep
	for _, m := range group.Members {
		if !m.Up && m.Name != cfg.Peers.Name {
			name := cli.Printable(m.Name)
			next = append(
				next,
				nextStep{name + " is down. If it is lost for good, remove it", j.Command("node remove " + name)},
			)
		}
	}
	host, _, _ = net.SplitHostPort(cfg.Peers.Advertise) // Load has checked it
	if purpose, command := operate.AfterJoin(ctx, own, host); command != "" {
		next = append(next, nextStep{purpose, command})
	}
	return j.finish(cfg, true, "The node "+cfg.Peers.Name+" runs, and has joined the cluster.", next)
}

// install checks everything that it can before it uses the token up.
func (j *joiner) install(ctx context.Context) error {
	local, err := j.Local()
	if err != nil {
		return err
	}
	local.Join = true
	free, err := vfs.FreeSpace(j.DataDir)
	if err != nil {
		return err
	}
	token, err := operate.ReadJoinToken(j.Process, j.tokenFile)
	if err != nil {
		return err
	}
	c, err := j.pinnedClient(ctx, token)
	if err != nil {
		return err
	}
	undo, err := j.Machine.Begin(j.Progress)
	if err != nil {
		return err
	}
	q := enroll.Request{Token: token.Reveal(), Name: local.Settings["node-name"], Claim: j.Progress.Claim}
	bundle, err := api.OpRedeemJoinToken.Call(ctx, c.Client, q)
	if api.HasCode(err, api.CodeUnauthorized, api.CodeConflict, api.CodeBadRequest) { // nothing has changed
		return errors.Join(err, undo())
	}
	if err != nil {
		return cli.Again(err)
	}
	if bundle.Encrypted && !j.Encrypts() {
		return cli.UsageError("the cluster encrypts its data, so this node needs a key: add --data-key-file or " +
			"--data-key-command. The token stays valid for this machine")
	}
	j.Warn(bundle.Warnings(free)...)
	j.followGroup(ctx, bundle)
	return cli.Again(j.Machine.Install(bundle, local, time.Now()))
}

// followGroup gives the node the group of the archive's directory. It only warns, because the token is used up, and
// a node works without the archive until it leads.
func (j *joiner) followGroup(ctx context.Context, b enroll.Bundle) {
	if b.ArchiveGID != 0 {
		if err := j.Machine.JoinGroup(ctx, b.ArchiveGID); err != nil {
			j.Warn(err.Error() + ". Then restart the node")
			return
		}
		dir := store.Dir(b.Settings["archive"])
		if err := enroll.CheckMounted(dir); err != nil && enroll.SharedGID(dir) != b.ArchiveGID {
			j.Warn(err.Error() + ", and restart the node")
			return
		}
	}
	j.Warn(j.Machine.ArchiveWarnings(b.Settings["archive"])...)
}

// pinnedClient returns a client that trusts only the CA that the token pins. It sends nothing secret before
// it has verified the node.
func (j *joiner) pinnedClient(ctx context.Context, token enroll.Token) (*cli.Client, error) {
	unverified := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true} // the token verifies the answer
	c := cli.NewClient(j.base, "", unverified)
	text, err := api.OpGetCA.Call(ctx, c.Client)
	if err != nil && !errors.As(err, new(*api.Error)) {
		return nil, fmt.Errorf("cannot reach the HTTP API of a node: %w", withoutAdvice(err, j.base))
	}
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("the server at %s is not kingbus", j.base)
	}
	ca, err := x509.ParseCertificate(block.Bytes)
	if err != nil || !token.Pins(ca) {
		return nil, fmt.Errorf("the token belongs to a different cluster from the node at %s, and was not sent: "+
			"check the host, or run `kingbus node token` on that node", j.base)
	}
	trust := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	trust.RootCAs.AddCert(ca)
	host, _, _ := net.SplitHostPort(strings.TrimPrefix(j.base, "https://")) // the client has connected to it
	if _, err := c.Certificate().Verify(x509.VerifyOptions{Roots: trust.RootCAs, DNSName: host}); err != nil {
		return nil, fmt.Errorf("the certificate of %s is not valid, and the token was not sent: %w; "+
			"use the host that `kingbus node token` prints, and check the clocks", j.base, err)
	}
	return cli.NewClient(j.base, "", trust), nil
}

// add makes the running node a voter, and returns the cluster.
func (j *joiner) add(ctx context.Context, cfg *config.Config) (api.Cluster, error) {
	trust, err := wire.LoadClientTLS(wire.TLSFiles{CA: cfg.CA.Cert})
	if err != nil {
		return api.Cluster{}, err
	}
	token, err := keys.ReadToken(cfg.Admin.TokenFile)
	if err != nil {
		return api.Cluster{}, err
	}
	c := cli.ProvingClient(api.Config{URL: j.base, Token: token, TLS: trust}, j.Progress.Claim)
	node := api.NewNode{Name: cfg.Peers.Name, Address: cfg.Peers.Advertise}
	if err := api.OpAddNode.Call(ctx, c.Client, node); err != nil {
		return api.Cluster{}, fmt.Errorf("add %s, which the other nodes must reach at %s (peer-advertise): %w",
			node.Name, node.Address, withoutAdvice(err, j.base))
	}
	if err := operate.AwaitAdded(ctx, c, node.Name, true, cli.TextTo(j.out.Steps()), j.Process.Stderr); err != nil {
		return api.Cluster{}, withoutAdvice(err, j.base)
	}
	return api.OpGetCluster.Call(ctx, c.Client)
}

// withoutAdvice replaces the errors of a client that name flags which join does not have.
func withoutAdvice(err error, base string) error {
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return fmt.Errorf("the node at %s belongs to a different cluster", base)
	}
	if errors.Is(err, api.ErrNoNode) {
		return fmt.Errorf("%w at %s; check the host and the port, or name another node", api.ErrNoNode, base)
	}
	return err
}

var errTokenArgument = errors.New("a token must not be an argument, which other users of this machine can see: " +
	"run the command without it, and paste it when asked, or give --token-file FILE. " +
	"This token stays valid until it is used or has expired; `kingbus node token revoke` ends it")
