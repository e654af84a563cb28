package operate

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/keys"
	"kingbus/internal/settings/config"
)

// Reissued is the result of `kingbus node certificate` for one file.
type Reissued struct {
	File    string   `json:"file"`
	Names   []string `json:"names"`
	Added   []string `json:"added,omitempty"`
	Removed []string `json:"removed,omitempty"`
}

func nodeCertificateCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certificate [NAME]...",
		Short: "Issue the certificate of this machine's node for new names or addresses",
		Long: `Issue the certificate of the node on this machine again. It keeps its key and its names. It also
gets each NAME, the present names and addresses of the machine, and those that the node advertises.

A running node uses the certificate at once, and its connections stay open.`,
		Example: "  kingbus node certificate\n  kingbus node certificate k1.example.com --remove 10.0.0.5 --dry-run",
	}
	remove := cmd.Flags().StringSlice("remove", nil, "`NAME` or address that the certificate must not have")
	dry := cmd.Flags().Bool("dry-run", false, "only show the names")
	out := cli.JSONFlag(cmd, p)
	load := cli.SettingFlagsOr(cmd, p, p.Settings, "ca-cert", "ca-key")
	cmd.RunE = func(_ *cobra.Command, add []string) error {
		for _, name := range spelledHosts(slices.Concat(add, *remove)) {
			if !isHost(name) {
				return cli.UsageError("%.80q is not the name or the IP address of a machine, without a port", name)
			}
		}
		cfg, err := load()
		if err != nil {
			return err
		}
		done, err := reissue(cfg, append(add, nodeHosts(cfg)...), *remove, *dry)
		if err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		verb := " is valid for "
		if *dry {
			verb = " would be valid for "
		}
		var lines []string
		for _, r := range done {
			lines = append(lines, r.File+verb+strings.Join(r.Names, ", "))
			for _, name := range r.Added {
				lines = append(lines, "  + "+name)
			}
			for _, name := range r.Removed {
				lines = append(lines, "  - "+name)
			}
		}
		return out.Result(done, strings.Join(lines, "\n"))
	}
	return cmd
}

func isHost(name string) bool {
	if ip := net.ParseIP(name); ip != nil {
		return !ip.IsUnspecified()
	}
	return cli.HostRE().MatchString(name)
}

// spelledHosts returns each name and address once, in one spelling.
func spelledHosts(names []string) (out []string) {
	for _, name := range names {
		if ip := net.ParseIP(strings.Trim(name, "[]")); ip != nil {
			name = ip.String()
		}
		if name = strings.ToLower(name); !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

// nodeHosts returns the names and addresses at which clients may reach the node on this machine.
func nodeHosts(cfg *config.Config) (hosts []string) {
	for _, key := range []string{"peer-advertise", "mysql-advertise"} {
		if host, _, err := net.SplitHostPort(cfg.Texts()[key]); err == nil && isHost(host) {
			hosts = append(hosts, host)
		}
	}
	hostname, _ := os.Hostname() // OwnNames leaves "" out
	return append(hosts, cli.OwnNames(hostname)...)
}

// reissue changes the names of the node's certificates, except those of the operator.
func reissue(cfg *config.Config, add, remove []string, dry bool) (done []Reissued, err error) {
	const own = "Get one from your own CA, and replace the files of tls-cert and admin-tls-cert"
	if cfg.CA.Cert == "" {
		return nil, errors.New("these settings have no ca-cert, so kingbus cannot issue a certificate. " + own)
	}
	ca, err := keys.LoadAuthority(cfg.CA.Cert, cfg.CA.Key)
	if err != nil {
		return nil, err
	}
	except := func(names, others []string) []string {
		others = spelledHosts(others)
		return slices.DeleteFunc(spelledHosts(names), func(name string) bool { return slices.Contains(others, name) })
	}
	for _, file := range slices.Compact([]string{cfg.TLS.Cert, cfg.Admin.TLS.Cert}) {
		old, err := ca.Hosts(file)
		if file == "" || errors.Is(err, keys.ErrNotIssued) {
			continue
		}
		names := except(slices.Concat(old, add), remove)
		if err == nil && len(names) == 0 {
			err = errors.New("the certificate would have no name: give one, or remove fewer")
		}
		if err == nil && !dry {
			err = ca.Reissue(file, names, time.Now())
		}
		if err != nil {
			return nil, err
		}
		done = append(done, Reissued{file, names, except(names, old), except(old, names)})
	}
	if done == nil {
		return nil, fmt.Errorf("%w. %s", keys.ErrNotIssued, own)
	}
	return done, nil
}
