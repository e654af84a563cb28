package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
)

// firstSource is the source that init gives to the new cluster. It becomes a setting of the cluster, so its
// login and its key reach all nodes.
type firstSource struct {
	url, passwordFile string
	change            *follow.Change // nil until a login has succeeded
}

// checkSource logs in to the source, and warns if a kingbus follows it already.
func (in *initializer) checkSource(ctx context.Context, cfg *config.Config) error {
	if in.source.url == "" {
		if in.source.passwordFile != "" {
			return cli.UsageError("--source-password-file needs --source")
		}
		return nil
	}
	parsed, err := config.Load(config.Input{Flags: map[string]string{"source": in.source.url}})
	if err != nil {
		return cli.UsageError("%w. Without an account, leave --source out: `kingbus server prepare` creates one", err)
	}
	if in.source.passwordFile == "" && !cli.IsTerminal(in.Process.Stdin) {
		return cli.UsageError("--source needs --source-password-file FILE, or - for the standard input")
	}
	password, err := cli.ReadSecret(in.Process, in.source.passwordFile)
	if err != nil {
		return err
	}
	src := parsed.Source
	change := follow.Change{Host: &src.Host, Port: &src.Port, User: &src.User, Password: &password}
	d := dialer.Dialer{Policy: firstUse(cfg.Source, func(key string) { change.AcceptKey = &key })}
	defer d.Close()
	conn, err := d.Dial(ctx, wire.ClientConfig{Address: src.Addr(), User: src.User, Password: []byte(password)})
	if errors.Is(err, wire.ErrTLSRequired) {
		err = fmt.Errorf("%w. Give the source a certificate: see docs/security.md#the-source. "+
			"Or, to let the password and the rows cross the network unprotected, add --source-tls=preferred", err)
	}
	if err != nil {
		return fmt.Errorf("log in to the source with --source-tls=%s: %w", cfg.Source.TLS, err)
	}
	defer func() { _ = conn.Close() }() // the session has only read
	in.source.change = &change
	return in.warnOfOthers(ctx, conn, src)
}

func (in *initializer) warnOfOthers(ctx context.Context, conn *wire.Client, src config.Source) error {
	list, err := conn.Query(ctx, "SHOW PROCESSLIST")
	if err != nil {
		in.Warn(fmt.Sprintf("it is not known whether a kingbus follows %s already: %v", src.Addr(), err))
		return nil
	}
	others := otherReaders(list.Rows, src.User)
	if len(others) == 0 {
		return nil
	}
	in.Warn(fmt.Sprintf("%s may have a kingbus already: it sends its binlog to %s. To replace a node of that "+
		"cluster, use `kingbus join`. A second cluster can acknowledge commits that the first one lacks",
		src.Addr(), cli.Printable(strings.Join(others, ", "))))
	if in.answers == nil {
		return nil
	}
	answer, err := in.ask("Begin a new cluster nevertheless? [y/N]")
	if yes, _ := isYes(answer); err != nil || !yes { // only yes confirms
		return errNoAnswer
	}
	return nil
}

// otherReaders returns the rows of SHOW PROCESSLIST that read the binlog with the account user, or with one
// that is named after kingbus. Every account sees its own sessions.
func otherReaders(rows [][][]byte, user string) (readers []string) {
	const userColumn, hostColumn, commandColumn = 1, 2, 4
	for _, row := range rows {
		if len(row) <= commandColumn || !strings.HasPrefix(string(row[commandColumn]), "Binlog Dump") {
			continue
		}
		if name := string(row[userColumn]); name == user || strings.HasPrefix(name, "kingbus") {
			readers = append(readers, name+"@"+string(row[hostColumn]))
		}
	}
	slices.Sort(readers)
	return readers
}

// follow gives the source to the running node, unless an earlier run has done that.
func (in *initializer) follow(ctx context.Context, c *cli.Client, cfg *config.Config) error {
	if in.source.url == "" {
		return nil
	}
	now, err := api.OpGetSource.Call(ctx, c.Client)
	if err != nil || now.Said.Host != nil && !now.Stopped {
		return err
	}
	if in.source.change == nil {
		if err := in.checkSource(ctx, cfg); err != nil {
			return err
		}
	}
	if err := api.OpChangeSource.Call(ctx, c.Client, *in.source.change); err != nil {
		return err
	}
	return api.OpStartSource.Call(ctx, c.Client, api.StartSource{})
}
