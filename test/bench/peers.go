package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/health/verdict"
	"kingbus/test/kit/wait"
)

// peer is a side of the comparisons in three zones: a trio, and the settings with which it commits. Several peers
// can share a trio, because they take turns.
type peer struct {
	name    string
	trio    *trio
	session string // a statement that each client runs first; "" for none
	skips   skippedSyncs
}

// skippedSyncs says which servers have sync_binlog = 0.
type skippedSyncs int

const (
	skipsNone     skippedSyncs = iota
	skipsAtSource              // kingbus sets it, because of source-syncs=innodb
	skipsAtAll                 // the benchmark sets it, for the turns of the peer
)

// withMySQLPeers runs f with the peers on MySQL. The first one is t, which has the production set-up.
func (t *trio) withMySQLPeers(ctx context.Context, f func([]peer) error) error {
	// A change of source-syncs takes seconds, so that setting has a trio of its own.
	starts := []setUp{(*trio).startWithoutBinlogSync, startGroup(fastestCommits...), startGroup(fastestAfter...)}
	if t.b.cfg.Baseline != "" {
		starts = append(starts, ofBaseline(startLedBy(0)), ofBaseline((*trio).startWithoutBinlogSync))
	}
	return t.b.withTrios(ctx, starts, func(all []*trio) error {
		peers := []peer{
			{name: "kingbus", trio: t},
			{name: "kingbus without binlog sync", trio: all[0], skips: skipsAtSource},
			{name: "group", trio: all[1]},
			{name: "group without binlog sync", trio: all[1], skips: skipsAtAll},
			{name: "group with AFTER", trio: all[2], session: "SET group_replication_consistency = 'AFTER'"},
		}
		for i, old := range all[3:] {
			peers = append(peers, peer{name: peers[i].name + baselineSuffix, trio: old, skips: peers[i].skips})
		}
		return f(peers)
	})
}

// ofBaseline returns the same set-up with the binary of 0.10.0.
func ofBaseline(start setUp) setUp {
	return func(t *trio, ctx context.Context) (err error) {
		defer func(binary string) { t.b.cfg.Kingbus = binary }(t.b.cfg.Kingbus)
		if t.b.cfg.Kingbus, err = t.b.baselineBinary(ctx); err != nil {
			return err
		}
		return start(t, ctx)
	}
}

// startWithoutBinlogSync makes the production set-up with source-syncs=innodb, and waits until kingbus has applied
// that. The third server stands in for the tested backup that the setting would need otherwise.
func (t *trio) startWithoutBinlogSync(ctx context.Context) error {
	if err := startLedBy(0)(t, ctx); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"finding", "accept", "unseen_rewind"},
		{"config", "set", "rejoin=rebuild", "source-syncs=innodb"},
	} {
		if _, err := t.nodes[0].run(ctx, "", args...); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	err := wait.Until(ctx, func() error { return peer{trio: t, skips: skipsAtSource}.verify(ctx) })
	if err != nil {
		return fmt.Errorf("wait for source-syncs=innodb: %w", err)
	}
	return nil
}

// withMariaDBPeers runs f with kingbus on MariaDB, and Galera.
func (b *bench) withMariaDBPeers(ctx context.Context, f func([]peer) error) error {
	starts := []setUp{(*trio).startKingbusOnMariaDB, (*trio).startGalera}
	if b.cfg.Baseline != "" {
		starts = append(starts, ofBaseline(starts[0]))
	}
	return b.withTrios(ctx, starts, func(all []*trio) error {
		peers := []peer{{name: "kingbus on MariaDB", trio: all[0]}, {name: "Galera", trio: all[1]}}
		for _, old := range all[2:] {
			peers = append(peers, peer{name: peers[0].name + baselineSuffix, trio: old})
		}
		return f(peers)
	})
}

// sidesOf returns a client for each peer that commits single rows. The names of its figures get a prefix.
func sidesOf(peers []peer, prefix string) []zoneSide {
	var sides []zoneSide
	for _, p := range peers {
		sides = append(sides, zoneSide{prefix + p.name, p.trio.servers[0].Addr(), oneRow, &p})
	}
	return sides
}

// connect connects n clients to the source. The caller must close them.
func (p peer) connect(ctx context.Context, n int) (committers, error) {
	w, err := p.trio.b.openCommitters(ctx, p.trio.servers[0], n)
	if err != nil || p.session == "" {
		return w, err
	}
	for _, c := range w {
		if _, err := c.Exec(ctx, p.session); err != nil {
			w.close()
			return nil, err
		}
	}
	return w, nil
}

// syncsBinlog reports whether the server with an index must sync its binlog at each commit.
func (p peer) syncsBinlog(server int) bool {
	return p.skips == skipsNone || p.skips == skipsAtSource && server > 0
}

// during runs a measurement with the peer's settings, and verifies them before and after it.
func (p peer) during(ctx context.Context, measure func() error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", p.name, err)
		}
	}()
	if p.skips == skipsAtAll {
		defer func() { err = errors.Join(err, p.trio.execAtAll(ctx, "SET GLOBAL sync_binlog = 1")) }()
		if err := p.trio.execAtAll(ctx, "SET GLOBAL sync_binlog = 0"); err != nil {
			return err
		}
	}
	if err := p.verify(ctx); err != nil {
		return err
	}
	if err := measure(); err != nil {
		return err
	}
	return p.verify(ctx)
}

// verify returns an error unless the source has the peer's settings, and waits for kingbus if there are nodes.
func (p peer) verify(ctx context.Context) error {
	query, want := "SELECT CONCAT(@@sync_binlog, ' ', @@innodb_flush_log_at_trx_commit)", "1 1"
	if !p.syncsBinlog(0) {
		want = "0 1"
	}
	if p.trio.nodes != nil {
		if err := p.verifyStatus(ctx); err != nil {
			return err
		}
		query += "; SHOW GLOBAL STATUS WHERE variable_name IN " +
			"('Rpl_semi_sync_source_status', 'Rpl_semi_sync_master_status')"
		want += " ON"
	}
	rows, err := p.trio.servers[0].Query(ctx, query)
	if err != nil {
		return err
	}
	var values []string
	for _, row := range rows {
		values = append(values, row[len(row)-1])
	}
	if got := strings.Join(values, " "); got != want {
		return fmt.Errorf("%s gives %q, want %q", query, got, want)
	}
	return nil
}

// verifyStatus returns an error unless the node in the source's zone leads, and reports the peer's source-syncs.
func (p peer) verifyStatus(ctx context.Context) error {
	st, err := p.trio.nodes[0].status(ctx)
	switch {
	case err != nil:
		return err
	case !st.Node.Leader:
		return errors.New("the leader has left the source's zone")
	case p.skips != skipsAtSource:
		return nil
	case st.Verdict == nil || st.Verdict.Syncs == nil:
		return errors.New("the status does not mention source-syncs")
	case st.Verdict.Syncs.Code != verdict.SyncsInnoDB:
		return fmt.Errorf("the source syncs %s", st.Verdict.Syncs.Text)
	}
	return nil
}

// rateTurn measures one run of a load. The names of its figures get a prefix.
func (p peer) rateTurn(ctx context.Context, prefix string, l load) error {
	return p.during(ctx, func() error {
		w, err := p.connect(ctx, l.writers)
		if err != nil {
			return err
		}
		defer w.close()
		return p.trio.measureRate(ctx, prefix+l.name+", "+p.name, w, l.rowSize)
	})
}
