package remote

import (
	"context"
	"crypto/x509"
	"net"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
)

// Policy returns a policy that refuses the servers which the nodes refuse. ca is the file with
// the CA of the source in the settings of this machine, or "".
func (c Cluster) Policy(ctx context.Context, ca string, managed []mysqlctl.Server) (dialer.Policy, error) {
	now, err := api.OpGetSource.Call(ctx, c.Client)
	if err != nil {
		return nil, err
	}
	servers := map[string]mysqlctl.Server{}
	for _, s := range managed {
		servers[s.Address()] = s
	}
	mode, _ := wire.ParseTLSMode(now.Link.TLSMode) // it is empty without a source
	files := wire.TLSFiles{CA: ca}
	if now.Said.SSLCA != nil {
		files.CA = *now.Said.SSLCA
	}
	link, err := wire.LoadClientTLS(files)
	verifies := mode >= wire.TLSVerifyCA && files.CA != "" && err == nil // only a node is sure to have the file
	return func(address string, t dialer.Target) (dialer.Trust, error) {
		trust, err := dialer.Stranger(address, t)
		trust.CheckKey = func(_ context.Context, chain []*x509.Certificate) error {
			if dialer.Signed(servers[address].CA, mode, address, chain) {
				return nil
			}
			if verifies && address == now.Link.Address {
				host, _, _ := net.SplitHostPort(address) // the command has connected to it
				return mode.Verify(chain, link.RootCAs, host)
			}
			shown := ""
			if len(chain) > 0 {
				shown = wire.KeyFingerprint(chain[0])
			}
			return follow.Advise(now.Keys[address].Check(shown), servers[address].Name)
		}
		return trust, err
	}, nil
}
