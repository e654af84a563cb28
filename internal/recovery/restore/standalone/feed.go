package standalone

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/replication/server"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/catalogue"
)

// Feed is the port at which a restored server reads the binlog.
type Feed struct {
	binlog   catalogue.Catalogue
	users    *account.Store
	listener net.Listener
	serving  func() error // ends the server for replicas; nil until that runs
}

// Feed returns a Feed, which owns the listener. Close it before the Binlog.
func (b *Binlog) Feed(l net.Listener) *Feed {
	users := account.NewStore(b.Catalogue.Stream, slog.New(slog.DiscardHandler))
	return &Feed{binlog: b.Catalogue, users: users, listener: l}
}

// Address returns the address of the port for the restored server.
func (f *Feed) Address() mysqlctl.Node {
	at := f.listener.Addr().(*net.TCPAddr)
	return mysqlctl.Node{Host: at.IP.String(), Port: uint16(at.Port)}
}

// Replication creates the account of the restored server. Only then does the port accept logins.
func (f *Feed) Replication(ctx context.Context, a account.Account) (how mysqlctl.Replication, err error) {
	if f.serving == nil {
		if err := f.serve(); err != nil {
			return how, err
		}
	}
	how = mysqlctl.Replication{Nodes: []mysqlctl.Node{f.Address()}, Here: f.Address(), User: a.User}
	how.Password, err = f.users.PutReplica(ctx, a, binlog.IsMariaDB(f.binlog.SourceVersion()))
	return how, err
}

// serve starts the server for replicas.
func (f *Feed) serve() error {
	certificate, err := keys.SelfSigned([]string{f.Address().Host}, time.Now())
	if err != nil {
		return err
	}
	s, err := server.New(server.Config{
		Stream: f.binlog, Accounts: f.users, Users: f.users, Port: f.Address().Port,
		TLS:        &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{certificate}},
		RequireTLS: true, AllowNative: true,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, f.listener) }()
	f.serving = func() error {
		cancel()
		err := <-ended
		return errors.Join(err, s.Close())
	}
	return nil
}

// Close closes the port. Call it once.
func (f *Feed) Close() error {
	if f.serving != nil {
		return f.serving()
	}
	return f.listener.Close()
}
