package cdc

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestCDCFlink: Flink CDC reads the same tables from kingbus as from the source, and then the same
// changes.
func TestCDCFlink(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.JavaClients.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source"}, 1)
	b := r.start("flink", flink)
	for _, row := range []string{"mark-1.", lastRow, "王"} { // the last row of each table
		b.await(row)
	}
	for _, sql := range changes {
		b.step(sql)
	}
	b.stop(inAnyOrder)
}

// flink returns a client that runs Flink CDC, and keeps its checkpoints.
func flink(to target) *exec.Cmd { return withSettings(to, cdctest.Java("flink"), "CDC_FOLDER="+to.dir) }

// inAnyOrder sorts the rows of the snapshot, which arrive in any order.
func inAnyOrder(lines []string) {
	withoutTimes(lines)
	slices.SortStableFunc(lines, func(a, b string) int {
		if strings.Contains(a, `"op":"r"`) && strings.Contains(b, `"op":"r"`) {
			return strings.Compare(a, b)
		}
		return 0
	})
}

// TestCDCConnectorJ: MySQL's driver for Java gets the same answers from kingbus as from the source,
// with the same metadata, whatever protocol it uses for them.
func TestCDCConnectorJ(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.JavaClients.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source"}, 1)
	r.exec("ANALYZE TABLE shop.customers, shop.orders, shop.marks") // otherwise, the numbers of rows change later
	b := r.start("connectorj", func(to target) *exec.Cmd { return withSettings(to, cdctest.Java("connectorj")) })
	b.await("the end")
	b.stop(func(lines []string) {
		for i, line := range lines {
			if strings.HasPrefix(line, "DATABASE() ") && !r.src.Server.AtLeast(9, 0) { // kingbus answers like 9.7
				lines[i] = strings.ReplaceAll(line, "=34 ", "=64 ")
			}
		}
	})
}

// TestCDCOld: canal and Maxwell read the same from kingbus as from the source. Their versions in
// Maven do not support the statements of MySQL 8.4 and later. So the source is MySQL 5.6.
func TestCDCOld(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.JavaClients.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source", Flavour: mysqltest.MySQL56}, 1)
	t.Run("canal", func(t *testing.T) {
		r := r.in(t)
		from := "CDC_POSITION=" + r.position()
		b := r.start("canal", func(to target) *exec.Cmd { return withSettings(to, cdctest.Java("canal"), from) })
		for _, sql := range changes {
			b.step(sql)
		}
		b.stop(nil)
		r.exec(undo)
	})
	t.Run("maxwell", func(t *testing.T) {
		r := r.in(t)
		if err := r.src.CreateUser(
			context.Background(), mysqltest.User{Name: rig.OpsUser, Password: rig.Password, Grants: "ALL"},
		); err != nil {
			t.Fatal(err)
		}
		from := r.position()
		b := r.start("maxwell", func(to target) *exec.Cmd { return maxwell(to, r.src, from) })
		for _, sql := range changes {
			b.step(sql)
		}
		b.stop(withoutTimes) // Maxwell writes the keys in any order
	})
}

// maxwell returns a client that begins at a position. It keeps its state in a database of store.
func maxwell(to target, store *mysqltest.Instance, from string) *exec.Cmd {
	state := fmt.Sprintf("maxwell_%d", to.serverID)
	return cdctest.Java(
		"maxwell", "--producer=stdout", "--output_ddl=true", "--output_binlog_position=true",
		"--host=127.0.0.1", fmt.Sprintf("--port=%d", store.Port), "--user="+rig.OpsUser,
		"--password="+rig.Password,
		"--schema_database="+state, "--client_id="+state, fmt.Sprintf("--replica_server_id=%d", to.serverID),
		"--replication_host=127.0.0.1", fmt.Sprintf("--replication_port=%d", to.port),
		"--replication_user="+cdcUser, "--replication_password="+rig.Password, "--init_position="+from+":0",
		"--filter=exclude: *.*, include: shop.*",
	)
}
