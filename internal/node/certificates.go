package node

import (
	"context"
	"time"

	"kingbus/internal/node/certificates"
)

// watchCertificates logs warnings about certificates that expire soon, now and once a day.
func (p *Process) watchCertificates() {
	p.repeat("certificates", certificates.WarnEvery, func(context.Context) { p.certificates.Warn() })
}

// renewCertificates renews the certificates that kingbus has issued, now and then regularly. A node may have
// been down for long, so the first time is before any client can connect.
func (p *Process) renewCertificates() {
	if p.cfg.CA.Cert == "" {
		return
	}
	p.certificates.Renew()
	p.background("renewal of certificates", func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(certificates.RenewEvery):
				p.certificates.Renew()
			}
		}
	})
}
