package cdc

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// debezium returns a client that runs Debezium's embedded engine.
func (r *cdcRig) debezium(settings map[string]string) func(target) *exec.Cmd {
	return func(to target) *exec.Cmd {
		r.t.Helper()
		all := map[string]string{
			"database.port":                fmt.Sprint(to.port),
			"database.user":                cdcUser,
			"database.password":            rig.Password,
			"database.server.id":           fmt.Sprint(to.serverID),
			"database.include.list":        "shop",
			"provide.transaction.metadata": "true",
		}
		maps.Copy(all, settings)
		return cdctest.Debezium(r.t, to.dir, all)
	}
}

// historyTime is when Flink CDC has read the change of a table.
var historyTime = regexp.MustCompile(`"ts_sec":\d+,`)

// withoutTimes removes the time of their creation from Debezium's records. The time of the change
// at the source remains.
func withoutTimes(lines []string) {
	for i, line := range lines {
		var record map[string]any
		if json.Unmarshal([]byte(line), &record) != nil {
			continue // the comparison shows it
		}
		value, ok := record["value"].(map[string]any)
		if !ok {
			value = record
		}
		if history, ok := record["historyRecord"].(string); ok {
			record["historyRecord"] = historyTime.ReplaceAllString(history, "")
		}
		source, _ := value["source"].(map[string]any)
		for _, name := range []string{"ts_ms", "ts_us", "ts_ns"} {
			delete(value, name)
			if source["snapshot"] != "false" || record["historyRecord"] != nil {
				delete(source, name)
			}
		}
		b, _ := json.Marshal(record)
		lines[i] = string(b)
	}
}

// TestCDCDebezium: Debezium creates the same records from kingbus as from the source, in each
// snapshot mode, and while tables change. It also does so after restarts of the connector, of its
// node and of the whole cluster.
func TestCDCDebezium(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.JavaClients.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source"}, 3)
	t.Run("initial", func(t *testing.T) {
		r := r.in(t)
		initial := r.debezium(map[string]string{"snapshot.mode": "initial"})
		b := r.start("initial", initial)
		b.await(lastRow)
		b.step(changes[0])
		b.step(changes[1])
		b.stop(withoutTimes)

		r.exec(changes[2]) // while the connector is away
		b = r.start("initial", initial)
		b.step(changes[3])
		r.restart("n1")
		b.step(changes[4])
		r.restart(r.c.Names...)
		b.step(changes[5])
		b.stop(withoutTimes)
		r.exec(undo)
	})
	t.Run("no_data", func(t *testing.T) {
		r := r.in(t)
		b := r.start("no_data", r.debezium(map[string]string{"snapshot.mode": "no_data"}))
		b.await("CREATE TABLE `orders`")
		for _, sql := range changes {
			b.step(sql)
		}
		b.stop(withoutTimes)
		r.exec(undo)
	})
	t.Run("when_needed", func(t *testing.T) {
		r := r.in(t)
		b := r.start("when_needed", r.debezium(map[string]string{
			"snapshot.mode": "when_needed", "snapshot.locking.mode": "none",
		}))
		b.await(lastRow)
		b.step(changes[0])
		b.stop(withoutTimes)
	})
	t.Run("recovery", func(t *testing.T) {
		r := r.in(t)
		// The previous connector has left its offsets, but its history of the tables is lost.
		lost, err := filepath.Glob(filepath.Join(r.dir, "when_needed-*", "history"))
		if err != nil || len(lost) != 2 {
			t.Fatalf("%d histories, %v", len(lost), err)
		}
		for _, file := range lost {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}
		b := r.start("when_needed", r.debezium(map[string]string{"snapshot.mode": "recovery"}))
		for _, sql := range changes[1:] {
			b.step(sql)
		}
		b.stop(withoutTimes)
	})
}

// restart kills nodes, writes to the source, and starts the nodes again.
func (r *cdcRig) restart(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.c.Nodes[name].Kill()
	}
	r.mark()
	for _, name := range names {
		r.c.Nodes[name].Start()
	}
}

// TestCDCNewSource: the MySQL server behind kingbus is replaced by its replica, and is then gone.
// Debezium continues, while it runs and after a restart, and gets each change once.
func TestCDCNewSource(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.JavaClients.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "first"}, 1)
	node, replace := r.c.Nodes["n1"], r.addSpare()
	command := r.debezium(map[string]string{"snapshot.mode": "initial"})(target{node.MySQLPort, r.dir, 1000})
	f := startFollower(t, r.dir, "debezium", command)
	f.await(lastRow)
	r.exec(changes[0])
	f.await(r.mark())

	replace()
	r.exec(changes[1])
	f.await(r.mark())
	records := f.stop()

	r.exec(changes[2]) // while the connector is away
	f = startFollower(t, r.dir, "debezium", exec.Command(command.Path, command.Args[1:]...))
	r.exec(changes[3])
	f.await(r.mark())
	all := strings.Join(append(records, f.stop()...), "\n")
	for n := range r.marks {
		if mark := fmt.Sprintf(`"after":{"name":"mark-%d."}`, n+1); strings.Count(all, mark) != 1 {
			t.Errorf("%s comes %d times", mark, strings.Count(all, mark))
		}
	}
	rig.Wants(t, all, `"city":"Rome"`, `"what":"käse"`, `"remark":"remarked"`)
}

// addSpare starts a replica. The returned function makes it the source, and kills the old one.
func (r *cdcRig) addSpare(args ...string) (replace func()) {
	t, first, node := r.t, r.src, r.c.Nodes["n1"]
	second := rig.StartSource(t, r.dir, mysqltest.Options{Name: "second", Args: append(args, "--log-bin=other-bin")})
	rig.ReadsAccounts(t, r.dir, second)
	node.Follow(t.Context(), second, "SOURCE_AUTO_POSITION=1")
	return func() {
		rig.AwaitCaughtUp(t, second, first)
		rig.Execute(t, second, "STOP REPLICA; RESET REPLICA ALL")
		node.Insist("source", "stop")
		node.Insist("source", "change", "--host=127.0.0.1", "--port", strconv.Itoa(second.Port), "--user=repl",
			"--password-file", rig.PasswordFile(t, r.dir))
		node.Insist("source", "start")
		first.Kill()
		r.src = second
	}
}
