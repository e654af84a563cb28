package bench

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/admin/api"
)

// grantedReader is an account with a grant on a tenth of the rows.
const grantedReader = "granted"

// grantsWork writes transactions of 5 kB with five statements each. Every tenth statement is for app.t.
const grantsWork = `SET GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 0;
	CREATE DATABASE other; USE other; CREATE TABLE t LIKE app.t;
	CREATE PROCEDURE work(n INT) WHILE n > 0 DO
		IF n MOD 5 = 0 THEN START TRANSACTION; END IF;
		IF n MOD 10 = 0 THEN INSERT INTO app.t (v) VALUES (REPEAT('x', 880));
		ELSE INSERT INTO t (v) VALUES (REPEAT('x', 880)); END IF;
		SET n = n - 1;
	END WHILE;
	CALL work(5 * %d); COMMIT`

// grants compares a dump with table grants to a whole one.
func (b *bench) grants(ctx context.Context) (err error) {
	inst, err := b.startCommitted(ctx)
	if err != nil {
		return err
	}
	node, err := b.newCluster(1)
	defer func() { err = errors.Join(err, node.discard(), inst.Close()) }()
	if err != nil {
		return err
	}
	n := 20_000
	if b.cfg.Quick {
		n /= 10
	}
	if err := inst.Exec(ctx, fmt.Sprintf(grantsWork, n)); err != nil {
		return err
	}
	if err := node.start(ctx, inst.Addr()); err != nil {
		return err
	}
	if err := node.catchUp(ctx, inst); err != nil {
		return err
	}
	user := api.UserChange{
		User: grantedReader, Password: b.password, Tables: &[]string{"app.*"}, RequireTLS: new(false),
	}
	if err := api.OpCreateUser.Call(ctx, node[0].client(), user); err != nil {
		return err
	}
	return alternate(b.cfg.Runs,
		func() error { return b.dumpCost(ctx, "whole", node[0], account) },
		func() error { return b.dumpCost(ctx, "a tenth", node[0], grantedReader) })
}

// dumpCost records the size of an account's dump, and the node's CPU time for it.
func (b *bench) dumpCost(ctx context.Context, name string, k *kingbus, user string) error {
	const dumps = 10
	var got received
	cpu, err := cpuDuring([]int{k.pid()}, func() (err error) {
		for i := 0; i < dumps && err == nil; i++ {
			got, _, err = b.readAllAs(ctx, k.mysql, user)
		}
		return err
	})
	b.figures.add(name+", size", megabytes, float64(got.bytes)/1e6)
	b.figures.add(name+", CPU", millis, milliseconds(cpu)/dumps)
	return err
}
