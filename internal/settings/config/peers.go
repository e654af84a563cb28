package config

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/cluster"
)

// Peers defines how this node takes part in a cluster. Listen is "" if the node is alone.
type Peers struct {
	// Name is the name of the node. If it was not given, CheckServe derives it from the host name.
	Name   string
	Listen string // host:port
	// Advertise is the host:port to which the other nodes connect. If it was not given, CheckServe
	// determines it.
	Advertise string
	// Initial has the members of a new cluster. Join makes a node with an empty data folder wait
	// until an operator adds it to a cluster.
	Initial []cluster.Member
	Join    bool
	TLS     wire.TLSFiles // all three files, or none
	// Secret is shared by all nodes, and used instead of TLS files. Config.ReadPeerSecret reads it
	// again.
	Secret Secret
	// Insecure allows peers without TLS from any address.
	Insecure bool
	// Compression compresses the log that is sent to peers which have this setting, too.
	Compression bool
	// Election is Raft's election timeout.
	Election time.Duration
}

// nodeNameRE matches names of nodes. Names are used as arguments and in URLs, so they must not
// begin with a dash or a dot.
var nodeNameRE = input.Pattern(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// CheckNodeName returns an error if name is not a valid name for a node.
func CheckNodeName(name string) error {
	if nodeNameRE().MatchString(name) {
		return nil
	}
	shown := fmt.Sprintf("%.80q", name)
	if input.HasLogin(name) {
		shown = "the text (not shown, because it may contain a password)"
	}
	return fmt.Errorf("%s is not valid as the name of a node: use 1 to 64 letters, digits, dots, underscores "+
		"and dashes, beginning with a letter or digit", shown)
}

func nodeName(c *Config, text string) error {
	if text == "" { // treated as if it was not given
		return nil
	}
	c.Peers.Name = text
	return CheckNodeName(text)
}

// HostNodeName derives the name of a node from the first label of a host name. It replaces invalid
// characters with dashes, so a node can start on any host.
func HostNodeName(host string) string {
	label, _, _ := strings.Cut(host, ".")
	name := strings.Map(func(r rune) rune {
		if !nodeNameRE().MatchString("a" + string(r)) {
			return '-'
		}
		return r
	}, label)
	name = strings.TrimLeft(name, "-_")
	if name == "" {
		return "node"
	}
	return name[:min(len(name), 64)]
}

// CheckPeerAddress returns an error if other nodes cannot connect to the address.
func CheckPeerAddress(s string) error {
	host, port, err := input.Address(s)
	switch {
	case err != nil:
		return err
	case input.HasLogin(s):
		return input.ErrLogin
	case isWildcard(host):
		return fmt.Errorf("%q is not the address of one machine, so other nodes cannot connect to it", s)
	case port == 0:
		return fmt.Errorf("%q has no port, so other nodes cannot connect to it", s)
	case len(s) > 255 || strings.ContainsAny(s, " \t\r\n\x00,"):
		return fmt.Errorf("%.80q is not HOST:PORT, like db1.example:8407", s)
	}
	return nil
}

// isWildcard reports whether a host means all addresses of a machine.
func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.Unmap().IsUnspecified()
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

func peerAddress(c *Config, text string) error {
	c.Peers.Advertise = text
	return CheckPeerAddress(text)
}

func initialCluster(c *Config, text string) error {
	err := setMembers(c, text)
	if err != nil && listHasLogin(text) {
		return errors.New("the list is not NAME=HOST:PORT,NAME=HOST:PORT,…: leave out users, passwords and all " +
			"options (the list is not shown, because it may contain a password)")
	}
	return err
}

// listHasLogin reports whether a list of members may contain a password. A password may contain
// commas, so an error must not repeat any part of such a list.
func listHasLogin(list string) bool {
	for part := range strings.SplitSeq(list, ",") {
		if input.HasLogin(strings.Replace(part, "=", "", 1)) {
			return true
		}
	}
	return secretRE.MatchString(list)
}

func setMembers(c *Config, text string) error {
	members, err := cluster.ParseMembers(text)
	if err != nil {
		return err
	}
	for _, m := range members {
		if err := CheckNodeName(m.Name); err != nil {
			return err
		}
		if err := CheckPeerAddress(m.Address); err != nil {
			return err
		}
	}
	c.Peers.Initial = members
	return nil
}

// checkPeers checks that the settings are complete for a node in a cluster. It sets the node's name
// and the address to which other nodes connect.
func (c *Config) checkPeers() (warnings []string, err error) {
	p := &c.Peers
	if p.Name == "" {
		host, _ := os.Hostname() // if the host name cannot be read, the name is "node"
		p.Name = HostNodeName(host)
	}
	if p.Listen == "" {
		given := ""
		switch {
		case p.Initial != nil:
			given = "initial-cluster"
		case p.Join:
			given = "join"
		case p.Advertise != "":
			given = "peer-advertise"
		case p.TLS != wire.TLSFiles{}:
			given = "peer-cert, --peer-key or --peer-ca"
		case !p.Secret.IsZero():
			given = "peer-secret-file"
		default:
			return warnings, nil
		}
		return nil, fmt.Errorf("--%s is for a node that has peers: give --peer-listen HOST:PORT, too", given)
	}
	if p.Join && p.Initial != nil {
		return nil,
			errors.New("--join and --initial-cluster cannot be used together: --initial-cluster is for the first " +
				"nodes of a new cluster, --join for a node that is added later")
	}
	if err := p.findAddress(); err != nil {
		return nil, err
	}
	files := []string{p.TLS.Cert, p.TLS.Key, p.TLS.CA}
	given := slices.ContainsFunc(files, func(name string) bool { return name != "" })
	switch {
	case given && slices.Contains(files, ""):
		return nil, errors.New("--peer-cert, --peer-key and --peer-ca must be given together")
	case given && !p.Secret.IsZero():
		return nil, errors.New("--peer-secret-file and --peer-cert cannot be used together: give one of them")
	}
	return append(warnings, p.exposed()), nil
}

// Encrypted reports whether connections between nodes use TLS.
func (p *Peers) Encrypted() bool { return p.TLS.Cert != "" || !p.Secret.IsZero() }

// Exposed reports whether other machines can connect to this node as a peer without authentication,
// although --peer-insecure was not given. No new cluster starts in this state. A node may join one.
func (p *Peers) Exposed() bool {
	host, _, _ := input.Address(p.Listen) // the address was checked before
	return p.Listen != "" && !p.Encrypted() && !p.Insecure && !isLoopback(host)
}

// exposed returns a warning if peers on other machines need no authentication.
func (p *Peers) exposed() string {
	host, _, _ := input.Address(p.Listen)
	if isLoopback(host) || p.Encrypted() && !p.Insecure {
		return ""
	}
	if p.Encrypted() {
		return "--peer-insecure: peers without TLS are still accepted. Remove the setting when all nodes use TLS"
	}
	risk := "peers are neither authenticated nor encrypted: any client that can connect to " + p.Listen +
		" can read the binlog and break the cluster. "
	if p.Insecure {
		return risk + "Use --peer-insecure only in a private network"
	}
	return risk + "Give all nodes the same --peer-secret-file. No new cluster begins without it"
}

// findAddress determines the address to which the other nodes connect.
func (p *Peers) findAddress() error {
	if p.Initial != nil {
		i := slices.IndexFunc(p.Initial, func(m cluster.Member) bool { return m.Name == p.Name })
		if i < 0 {
			var names []string
			for _, m := range p.Initial {
				names = append(names, m.Name)
			}
			return fmt.Errorf("--initial-cluster does not contain this node, %q, only %s: set --node-name to one of "+
				"them",
				p.Name, strings.Join(names, ", "))
		}
		if p.Advertise == "" {
			p.Advertise = p.Initial[i].Address
		}
	}
	if p.Advertise != "" {
		return nil
	}
	if err := CheckPeerAddress(p.Listen); err != nil {
		return fmt.Errorf("--peer-listen %s: %w; give --peer-advertise HOST:PORT, to which other nodes can connect",
			p.Listen, err)
	}
	p.Advertise = p.Listen
	return nil
}
