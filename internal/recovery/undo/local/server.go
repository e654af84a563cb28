package local

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/search"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/stream"
)

// Server is a running MySQL or MariaDB. It is also a series.Origin.
type Server struct {
	// Network is "tcp" or "unix".
	Network, Address string
	User, Password   string
	// CA is the file with the certificates that may sign the server's, or "".
	CA string
	// TLSMode and TLS come from option files. If one is set, they replace CA.
	TLSMode wire.TLSMode
	TLS     wire.TLSFiles
	// PasswordProof is that of wire.ClientConfig.
	PasswordProof bool
	// Guard refuses a managed server with a different key. It is nil for a socket, and without a cluster.
	Guard *trust.Guard

	removed string // see search.Omissions.Removed. List sets it
}

// answerTime limits each wait for the server.
const answerTime = time.Minute

func (s *Server) dial(ctx context.Context) (*wire.Client, error) {
	direct := &dialer.Dialer{Policy: s.Guard.Policy}
	defer direct.Close()
	if s.TLSMode != wire.TLSPreferred || s.TLS != (wire.TLSFiles{}) {
		cfg, err := wire.LoadClientTLS(s.TLS)
		if err != nil {
			return nil, err
		}
		direct.Policy = dialer.Always(s.Guard.Add(s.Address, dialer.Trust{Mode: s.TLSMode, TLS: cfg}))
	}
	return direct.DialFor(ctx, dialer.Target{Purpose: dialer.Visit, CA: s.CA}, wire.ClientConfig{
		Network: s.Network, Address: s.Address, User: s.User, Password: []byte(s.Password),
		ReadTimeout: answerTime, WriteTimeout: answerTime, ReadBuffer: 256 << 10, PasswordProof: s.PasswordProof,
	})
}

// Try logs in once.
func (s *Server) Try(ctx context.Context) error {
	return s.on(ctx, func(*wire.Client) error { return nil })
}

// on calls do with a new connection. A kept one could time out while a large file is read.
func (s *Server) on(ctx context.Context, do func(*wire.Client) error) error {
	c, err := s.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Quit() }() // it has only read
	return do(c)
}

// identify reads who the server is.
func (s *Server) identify(ctx context.Context) (id stream.Source, err error) {
	err = s.on(ctx, func(c *wire.Client) error {
		uuid := "@@server_uuid"
		if c.MariaDB() {
			uuid = "''"
		}
		v, err := instance.Row(ctx, c,
			"SELECT @@server_id AS id, @@version AS version, UNIX_TIMESTAMP() AS now, "+uuid+" AS uuid")
		if err != nil {
			return err
		}
		var now int64
		_, err = fmt.Sscan(v["id"]+" "+v["now"], &id.ServerID, &now)
		id.Version, id.UUID = v["version"], v["uuid"]
		if c.MariaDB() {
			id.UUID = instance.MariaUUID(v["id"])
		}
		if ahead := now - time.Now().Unix(); ahead > 1 || ahead < -1 {
			id.ClockAhead = ahead
		}
		return err
	})
	return id, err
}

// omissions returns the settings with which the server leaves changes out of its binlog.
func (s *Server) omissions(ctx context.Context, version string) (o search.Omissions, err error) {
	err = s.on(ctx, func(c *wire.Client) error {
		o.Filter, _ = instance.ReadFilter(ctx, c, version) // without REPLICATION CLIENT, List or end report the error
		v, err := instance.Show(ctx, c, "SHOW GLOBAL VARIABLES WHERE Variable_name IN "+
			"('read_only', 'log_slave_updates', 'log_replica_updates')")
		if err != nil || instance.IsOn(v["log_slave_updates"]) || instance.IsOn(v["log_replica_updates"]) {
			return err
		}
		st, err := instance.Read(ctx, c, instance.Settings|instance.Channels)
		o.Replicated = st.Channel != nil || !st.Knows(instance.Channels) && instance.IsOn(v["read_only"])
		return err
	})
	return o, err
}

// end returns where the server's binlog ends.
func (s *Server) end(ctx context.Context, version string) (end binlog.Position, err error) {
	err = s.on(ctx, func(c *wire.Client) error {
		end, err = instance.BinlogEnd(ctx, c, version)
		return err
	})
	return end, err
}

// GTIDs returns the transactions that the server has.
func (s *Server) GTIDs(ctx context.Context) (st instance.State, err error) {
	err = s.on(ctx, func(c *wire.Client) error {
		st, err = instance.Need(ctx, c, instance.Settings|instance.GTIDs)
		return err
	})
	return st, err
}

// List implements series.Origin.
func (s *Server) List(ctx context.Context) (files stream.Files, err error) {
	err = s.on(ctx, func(c *wire.Client) error {
		rows, err := instance.Rows(ctx, c, "SHOW BINARY LOGS")
		if wire.IsCode(err, wire.ErNoBinaryLogging) {
			return &undo.Refusal{
				Why: s.Address + " has no binlog (log_bin is off), so nothing can be searched or undone",
				Next: "take the rows from a backup. To be able to undo the next mistake, put log_bin and " +
					"binlog_format=ROW into the server's option file, and restart it. A stock MariaDB has neither",
			}
		}
		if err != nil {
			return fmt.Errorf("list the binlog files of %s: %w. The account needs %s",
				s.Address, err, instance.FollowGrants)
		}
		for _, row := range rows {
			f := stream.File{Name: row["Log_name"]}
			if err := binlog.ValidName(f.Name); err != nil {
				return err
			}
			if f.Size, err = strconv.ParseUint(row["File_size"], 10, 63); err != nil {
				return fmt.Errorf("the size of %s: %w", f.Name, err)
			}
			if row["Encrypted"] == "Yes" {
				f.Size -= min(f.Size, source.EncryptionHeader)
			}
			switch {
			case f.Size > 0:
				files = append(files, f)
			case len(files) > 0: // somebody has removed the file without PURGE, and a series cannot cross that
				files, s.removed = nil, f.Name
			}
		}
		return nil
	})
	return files, err
}

// Open implements series.Origin.
func (s *Server) Open(ctx context.Context, name string, pos uint32) (io.ReadCloser, error) {
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	return source.OpenFile(ctx, c, name, pos)
}
