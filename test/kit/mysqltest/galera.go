package mysqltest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

// findGalera returns the path of Galera's library for a MariaDB, from the cache or from the Debian
// archive. The library runs with the libraries of the server, which comes from the same suite.
func findGalera(ctx context.Context, flavour Flavour, progress Progress) (string, error) {
	src := debianSource{suite: debianSourceOf(flavour).suite, packages: []string{"galera-4"}}
	dir, err := cached(ctx, "galera-4-"+src.suite+"-"+runtime.GOARCH+layout, progress, func(dir string) error {
		progress.say("fetching galera-4 from the Debian archive")
		if err := fetchDebian(ctx, dir, src, progress); err != nil {
			return fmt.Errorf("mysqltest: galera-4: %w: %w", ErrUnavailable, err)
		}
		return nil
	})
	return filepath.Join(dir, "root/usr/lib/libgalera_smm.so"), err
}

// StartGalera starts a Galera cluster of MariaDB servers, which are named g1, g2 and so on. All have the
// server_id 11, wsrep_gtid_mode and log_slave_updates. opts.Args can override that.
//
// The nodes begin with copies of one data directory. So they need no snapshot, whose scripts need
// more programs.
func StartGalera(t testing.TB, size int, opts Options) []*Instance {
	t.Helper()
	need.Servers(t)
	library, err := findGalera(t.Context(), opts.Flavour, nil)
	if errors.Is(err, errNoTool) {
		need.Lacks(t, err)
	}
	if err != nil {
		t.Fatal(err)
	}
	var addresses []string // of each node: for the group, and for incremental state transfers
	for range 2 * size {
		port, err := child.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", port))
	}
	scripts := t.TempDir()
	if err := child.WriteScript(filepath.Join(scripts, "wsrep_sst_nothing"), transferScript, 0o700); err != nil {
		t.Fatal(err)
	}
	opts.Env = append([]string{"PATH=" + scripts + ":" + os.Getenv("PATH")}, opts.Env...)
	start := func(name string, i int) *Instance {
		o := opts
		o.Name, o.Args = name, append(galeraArgs(library, i, addresses), opts.Args...)
		inst := Start(t, o)
		wait.For(t, name+" to join the cluster", func() error {
			rows, err := inst.Query(t.Context(), "SHOW STATUS LIKE 'wsrep_local_state_comment'")
			return wait.That(len(rows) == 1 && rows[0][1] == "Synced", "its state is %q: %v", rows, err)
		})
		return inst
	}
	opts.Copy = start("founder", 0)
	if err := opts.Copy.Stop(); err != nil {
		t.Fatal(err)
	}
	nodes := make([]*Instance, size)
	for i := range nodes {
		nodes[i] = start(fmt.Sprintf("g%d", i+1), i)
	}
	return nodes
}

// transferScript is a method for state transfers that copies nothing. The joiner reads its state from
// InnoDB, whatever the script reports, and gets the rest incrementally.
const transferScript = `#!/bin/sh
while [ $# -gt 0 ]; do
	case $1 in --role) role=$2;; --address) address=$2;; --gtid) gtid=$2;; --datadir) data=$2;; esac
	shift
done
cat >/dev/null # the server writes an account
if [ "$role" = donor ]; then
	echo "done $gtid"
else
	echo "ready $address"
	echo "$(sed -n 's/^uuid: *//p' "$data/grastate.dat"):0 1"
fi
`

// galeraArgs returns the options of the node i. See StartGalera for addresses.
func galeraArgs(library string, i int, addresses []string) []string {
	size, peers := len(addresses)/2, "" // a node without peers begins the cluster
	if i > 0 {
		peers = strings.Join(addresses[:size], ",")
	}
	return []string{
		"--server-id=11", "--log-slave-updates=ON", "--wsrep-on=ON", "--wsrep-provider=" + library,
		"--wsrep-gtid-mode=ON", "--wsrep-gtid-domain-id=1", fmt.Sprintf("--gtid-domain-id=%d", 101+i),
		"--wsrep-cluster-address=gcomm://" + peers,
		"--wsrep-node-address=" + addresses[i], "--wsrep-sst-method=nothing",
		"--wsrep-provider-options=gcache.size=8M;gmcast.listen_addr=tcp://" + addresses[i] +
			";ist.recv_addr=" + addresses[size+i],
	}
}
