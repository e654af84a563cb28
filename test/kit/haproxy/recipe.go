package haproxy

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"kingbus/test/kit/product"
)

// Node has the addresses of a node, each as HOST:PORT.
type Node struct {
	Primary string // primary-listen
	API     string // admin-listen
}

// Recipe has what replaces the examples in the manual's configurations. Its methods read the pages, so the
// working directory must be in the repository.
type Recipe struct {
	// Nodes are k1, k2 and k3. The first one is in the application's zone.
	Nodes [3]Node
	// CA is the file that verifies the nodes' HTTP API. If it is empty, the checks use no TLS.
	CA string
}

// Writes returns the configuration of docs/find-source.md, which listens at an address.
func (r Recipe) Writes(listen string) (string, error) {
	return r.fill("docs/find-source.md", "127.0.0.1:3306", listen)
}

// Reads returns the configuration of docs/primary-listen.md for two servers. It listens at an address, and falls back
// to the address of Writes.
func (r Recipe) Reads(listen string, servers [2]string, writes string) (string, error) {
	return r.fill("docs/primary-listen.md",
		"127.0.0.1:3308", listen, "127.0.0.1:3306", writes, "db1:3306", servers[0], "r1:3306", servers[1])
}

// fill returns the configuration of a page with the recipe's addresses, and with further pairs of old and new text.
func (r Recipe) fill(page string, pairs ...string) (string, error) {
	config, err := printed(page)
	if err != nil {
		return "", err
	}
	// The page for writes has the machines of the production page. Tests know the nodes by their numbers.
	config = strings.NewReplacer("server db1 db1:6446", "server k1 k1:6446", "server r1 r1:6446", "server k2 k2:6446").
		Replace(config)
	const ca = "/etc/haproxy/kingbus-ca.pem"
	if r.CA == "" {
		pairs = append(pairs, " check-ssl verify required ca-file "+ca, "")
	} else {
		pairs = append(pairs, ca, r.CA)
	}
	for i, n := range r.Nodes {
		host, port, err := net.SplitHostPort(n.API)
		if err != nil {
			return "", err
		}
		name, check := fmt.Sprint("k", i+1), fmt.Sprintf(" check addr %s port %s", host, port)
		pairs = append(pairs,
			name+":6446 check port 8307", n.Primary+check,
			name+":6446", n.Primary,
			" check addr "+name+" port 8307", check)
	}
	return strings.NewReplacer(pairs...).Replace(config), nil
}

// printed returns the block of a page that configures HAProxy.
func printed(page string) (string, error) {
	root, err := product.FindRoot()
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		return "", err
	}
	for block := range strings.SplitSeq(string(text), "```\n") {
		if strings.Contains(block, "\n  mode tcp\n") {
			return block, nil
		}
	}
	return "", fmt.Errorf("%s has no configuration for HAProxy", page)
}

// LogChecks goes before a configuration. It makes HAProxy log each change in the result of a check.
const LogChecks = "defaults\n  option log-health-checks\n\n"
