package cdc

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// collidingTables have the same columns. All clients include shop, the libraries also tenant, and none staging.
var collidingTables = []string{"shop.alpha", "shop.beta", "tenant.alpha", "staging.alpha"}

// TestCDCTableIDs: clients with a table filter of their own stay connected while the source's table ids begin
// again. They get each included row under its own table's name, and no other row. CI leaves out Java.
func TestCDCTableIDs(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	causes := need.More(t, []string{"new-source"}, []string{"new-source", "restart"})
	for _, group := range need.More(t, []string{"libraries"}, []string{"libraries", "java"}) {
		for _, cause := range causes {
			t.Run(group+"-"+cause, func(t *testing.T) { collideTableIDs(t, group == "java", cause) })
		}
	}
}

func collideTableIDs(t *testing.T, java bool, cause string) {
	metadata := "--binlog-row-metadata=FULL" // otherwise, @vlasky/zongji ends with its read server
	if java {
		metadata = "--binlog-row-metadata=MINIMAL" // this Maxwell reads no other
	}
	r := newCDCRig(t, mysqltest.Options{Name: "first", Args: []string{metadata}, Own: true}, 1)
	r.exec("CREATE DATABASE tenant; CREATE DATABASE staging")
	for _, table := range collidingTables {
		r.exec("CREATE TABLE " + table + " (name VARCHAR(20) PRIMARY KEY)")
	}
	clients := slices.DeleteFunc(r.grantedClients(), func(c grantedClient) bool {
		return java != (c.build == cdctest.JavaClients)
	})
	followers, written := r.startFiltered(clients), map[string]string{}
	before := r.writeWithNewIDs(followers, written, 60, 5)
	if cause == "new-source" {
		r.addSpare(metadata)()
	} else if err := r.src.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	pairs := map[string]bool{}
	for id, table := range r.writeWithNewIDs(followers, written, 300, 4) {
		pairs[before[id]+" "+table] = true
	}
	for _, table := range collidingTables {
		if !pairs["shop.alpha "+table] {
			t.Errorf("%s has got no id of shop.alpha: %v", table, before)
		}
	}
	for _, f := range followers {
		checkTables(t, f, written, !java)
	}
}

// startFiltered starts clients, and waits until they read the binlog.
func (r *cdcRig) startFiltered(clients []grantedClient) (all []*follower) {
	node := r.c.Nodes[r.node]
	node.Insist("user", "alter", cdcUser, "--native", "--password-file", rig.PasswordFile(r.t, r.dir))
	r.awaitBinlog()
	for i, c := range clients {
		c.build.Build(r.t)
		cmd := c.command(target{node.MySQLPort, r.t.TempDir(), 1000 + i})
		cmd.Env = append(cmd.Environ(), "CDC_ONLY=shop tenant")
		f := startFollower(r.t, r.dir, c.name, cmd)
		if c.snapshot {
			f.await(lastRow)
		}
		wait.For(r.t, c.name+" to read the binlog", func() error {
			st, err := node.Status()
			return wait.That(len(st.Replicas) > i || f.Ended(), "it does not: %v", err)
		})
		f.await(r.mark())
		all = append(all, f)
	}
	return all
}

// writeWithNewIDs inserts rows, each under a new table id, and adds their tables to written. The tables repeat
// after a period. It returns the table of each id.
func (r *cdcRig) writeWithNewIDs(to []*follower, written map[string]string, rows, period int) map[string]string {
	file, pos, _ := strings.Cut(r.position(), ":")
	var all []string
	for i := range rows {
		table, value := collidingTables[i%period%len(collidingTables)], fmt.Sprintf("row-%d.", len(written))
		written[value] = table
		all = append(all, "FLUSH LOCAL TABLES "+table, "INSERT INTO "+table+" VALUES ('"+value+"')")
	}
	r.exec(strings.Join(all, "; "))
	mark := r.mark()
	for _, f := range to {
		f.await(mark)
	}
	events, err := r.src.Query(r.t.Context(), "SHOW BINLOG EVENTS IN '"+file+"' FROM "+pos)
	if err != nil {
		r.t.Fatal(err)
	}
	ids := map[string]string{}
	for _, m := range regexp.MustCompile(`table_id: (\d+) \((.+?)\)`).FindAllStringSubmatch(fmt.Sprint(events), -1) {
		ids[m[1]] = m[2]
	}
	return ids
}

// checkTables stops a client, and compares its records with the written rows.
func checkTables(t *testing.T, f *follower, written map[string]string, withTenant bool) {
	t.Helper()
	records, value := map[string]string{}, regexp.MustCompile(`row-\d+\.`)
	for _, line := range f.stop() {
		records[value.FindString(line)] = line
	}
	for row, name := range written {
		database, table, _ := strings.Cut(name, ".")
		record, got := records[row]
		named := strings.Contains(record, database) && strings.Contains(record, table)
		if included := database == "shop" || database == "tenant" && withTenant; got != included || got && !named {
			t.Errorf("%s: the record for %s of %s is %q", f.Name, row, name, record)
			return
		}
	}
}
