package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/base/logging"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/node/certificates"
	"kingbus/internal/node/encryption"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
)

// Process is one `kingbus serve`. It has what a node needs before its data folder is open.
type Process struct {
	tasks
	cfg     *config.Config
	log     *slog.Logger
	audit   *logging.Audit
	version string // version of the program
	started time.Time

	memory       *budget.Budget
	certificates *certificates.Set
	peerTLS      *tls.Config // TLS between nodes; nil without TLS
	verifier     wire.Verifier

	// The HTTP API runs early if the start has to wait: see awaitFloor.
	waiting atomic.Bool  // from then until all parts run
	opening sync.RWMutex // keeps the status from reading the port while it opens
}

// New checks the settings as far as possible without the data folder and the network. Its errors
// are of the kind ErrSettings. version is the program's version for the status. audit may be nil.
func New(cfg *config.Config, log *slog.Logger, audit *logging.Audit, version string) (*Process, error) {
	p := &Process{
		tasks: tasks{broken: make(chan error, 8)}, cfg: cfg, log: log, audit: audit, version: version,
		started: time.Now(), memory: budget.Start(cfg.MemoryLimit),
		certificates: &certificates.Set{Settings: cfg, Log: log},
	}
	var err error
	if _, err = follow.ParseStart(cfg.Source.Start); err != nil {
		return nil, settingsError(err)
	}
	if _, err = wire.LoadClientTLS(cfg.Source.TLSFiles); err != nil {
		return nil, settingsError(fmt.Errorf("TLS towards the source: %w", err))
	}
	if cfg.Source.TLS == wire.TLSVerifyCA && cfg.Source.TLSFiles.CA == "" {
		return nil, settingsError(errors.New("--source-tls=verify-ca needs --source-tls-ca FILE"))
	}
	for whom, files := range map[string]wire.TLSFiles{"replicas": cfg.TLS, "clients of the HTTP API": cfg.Admin.TLS} {
		if files.Cert == "" {
			continue
		}
		if _, err = wire.LoadServerTLS(files); err != nil {
			return nil, settingsError(fmt.Errorf("TLS towards %s: %w", whom, err))
		}
	}
	if p.peerTLS, err = p.certificates.PeerTLS(); err != nil {
		return nil, settingsError(err)
	}
	if cfg.Replica.User != "" {
		// Replicas before 5.7.23 and MariaDB support only the native form. This form stays in
		// memory.
		forms := wire.VerifierForms{Digest: true, Native: true}
		if p.verifier, err = wire.NewVerifier([]byte(cfg.Replica.Password.Reveal()), forms); err != nil {
			return nil, settingsError(fmt.Errorf("password of the replica: %w", err))
		}
	}
	return p, nil
}

// Run runs a node until ctx ends or a part fails, and then stops it. The kind of the error is the
// kind of the first failure.
func (p *Process) Run(ctx context.Context) error {
	n, err := p.start(ctx)
	if refused, ok := refusal(err); ok {
		err = refused
	}
	if n != nil && ctx.Err() == nil {
		err = n.await(ctx)
	}
	if err != nil {
		if stopped := p.stop(p.cfg.ShutdownTimeout); stopped != nil {
			return fmt.Errorf("%w\n%v", err, stopped) //nolint:errorlint // the first failure decides on the kind
		}
		return err
	}
	p.log.Info("stopping; a second signal stops at once", "timeout", p.cfg.ShutdownTimeout)
	if n != nil {
		n.port.Drain()
	}
	began := time.Now()
	if err = p.stop(p.cfg.ShutdownTimeout); err == nil {
		p.log.Info("stopped", "after", time.Since(began).Round(time.Millisecond))
	}
	return err
}

// start returns a running Node, or nil after an error or an early signal. In each case, the caller must call stop.
func (p *Process) start(ctx context.Context) (*Node, error) {
	awaitAddresses(ctx, p.log, p.listening(), onThisMachine)
	key, err := encryption.AwaitKey(ctx, p.cfg.DataKey, p.log)
	if err != nil {
		return nil, settingsError(err)
	}
	if ctx.Err() != nil {
		return nil, nil
	}
	p.renewCertificates()
	n := new(Node)
	if n.core, err = p.openCore(key, n.describeSource); err != nil || ctx.Err() != nil {
		return nil, err
	}
	if err := n.buildParts(); err != nil {
		return nil, err
	}
	if err := n.awaitFloor(ctx); err != nil || ctx.Err() != nil {
		return nil, err
	}
	if err := n.openPort(); err != nil { // last, so that no application waits at the port for a start that fails
		return nil, err
	}
	n.runParts()
	return n, nil
}
