package apps

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/apptest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestUndoClick follows docs/outage/wrong-delete.md while WordPress and Zabbix work. One search and the printed command
// bring back a user with posts, and a host with its items.
func TestUndoClick(t *testing.T) {
	need.NoRace(t)
	for _, flavour := range need.More(t, nil, []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}) {
		t.Run(string(flavour), func(t *testing.T) {
			rig.Declare(t)
			s := &site{Site: apptest.NewSite(t, flavour)}
			w, z := s.InstallWordPress(), s.InstallZabbix()
			s.Backup() // the user and the host are newer, so their rows are only in the binlog
			s.visitors = []*apptest.Visitors{apptest.NewVisitors(w), apptest.NewVisitors(z)}
			s.during("the undo of both clicks", func() {
				s.undoUser(w)
				s.undoHost(z)
			})
			s.CompareServers()
		})
	}
}

// undoClick searches for a deleted row, runs the printed command, and then the script. If that command refuses, it runs
// the command that the refusal prints. It returns the last command. code is the exit code of the search.
func (s *site) undoClick(table string, code int) string {
	t, dir := s.T, s.T.TempDir()
	s.awaitProgress()
	// On a busy machine, an application can need more than the default pause between two commits.
	found, err := s.Shell(dir, "kingbus binlog search --table "+table+" --kind delete --since 1h --pause 30s "+
		"--config "+s.Nodes["n1"].Config)
	exit, failed := errors.AsType[*exec.ExitError](err)
	if (err != nil || code != 0) && (!failed || exit.ExitCode() != code) {
		t.Fatalf("the search has ended with %v, want the exit code %d", err, code)
	}
	if !strings.Contains(found, "1 transaction matches") {
		t.Fatal("the search has not found just the mistake")
	}
	command := rig.ReadAdvice(t, found).Choose("kingbus undo").Commands[0]
	if refusal, err := s.Shell(dir, command); err != nil {
		command = rig.ReadAdvice(t, refusal).Choose("kingbus undo").Commands[0]
		if _, err := s.Shell(dir, command); err != nil {
			t.Fatalf("the command of the refusal has failed: %v", err)
		}
	}
	script, err := os.Open(filepath.Join(dir, regexp.MustCompile(`undo-\d+\.sql`).FindString(command)))
	if err != nil {
		t.Fatal(err)
	}
	defer script.Close()
	client := s.Source.Tool(t.Context(), "mysql", "--user=root", "--socket="+s.Source.Socket)
	client.Stdin = script
	out, err := client.CombinedOutput()
	t.Logf("$ mysql < undo.sql\n%s", out)
	if err != nil || !strings.Contains(string(out), "COMMITTED") {
		t.Fatalf("the script has failed: %v", err)
	}
	return command
}

// rows returns the sorted rows of some tables. Each may be followed by a condition.
func (s *site) rows(schema string, tables ...string) (all []string) {
	for _, table := range tables {
		found, err := s.Source.Query(s.T.Context(), "SELECT * FROM "+schema+"."+table)
		if err != nil {
			s.T.Fatal(err)
		}
		for _, row := range found {
			all = append(all, fmt.Sprintf("%s: %q", table, row))
		}
	}
	slices.Sort(all)
	return all
}

// wantRows compares two results of rows.
func (s *site) wantRows(got, want []string) {
	without := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a), func(row string) bool { return slices.Contains(b, row) })
	}
	if !slices.Equal(got, want) {
		s.T.Errorf("after the undo, these rows are missing: %q\nand these are new: %q", without(want, got),
			without(got, want))
	}
	s.T.Logf("compared %d rows with those before the click", len(want))
}

// undoUser deletes a user of WordPress with posts and their comments.
func (s *site) undoUser(w apptest.WordPress) {
	create := func(route, body string) int {
		var created struct{ ID int }
		if err := json.Unmarshal(w.Admin(http.MethodPost, route, body, http.StatusCreated), &created); err != nil {
			s.T.Fatal(err)
		}
		return created.ID
	}
	user := create("users", `{"username": "ann", "email": "ann@blog.invalid", "password": "x", "roles": ["author"]}`)
	for i := range 5 {
		post := create("posts", fmt.Sprintf(`{"author": %d, "title": "Grüße %d", "status": "publish"}`, user, i))
		create("comments", fmt.Sprintf(`{"post": %d, "content": "A comment on %d"}`, post, i))
	}
	// The visitors change only the first post and its comments.
	tables := []string{
		"wp_users", "wp_usermeta", "wp_posts WHERE ID > 1", "wp_postmeta", "wp_comments WHERE comment_post_ID > 1",
		"wp_commentmeta", "wp_term_relationships", "wp_term_taxonomy",
	}
	route, posts := fmt.Sprint("users/", user), fmt.Sprint("posts&_fields=id,title,author&author=", user)
	shown, before := w.Admin(http.MethodGet, posts, "", http.StatusOK), s.rows("wordpress", tables...)

	w.Admin(http.MethodDelete, route+"&force=true&reassign=false", "", http.StatusOK)
	w.Admin(http.MethodGet, route, "", http.StatusNotFound)
	if left := w.Admin(http.MethodGet, posts, "", http.StatusOK); string(left) != "[]" {
		s.T.Fatalf("the deleted user still has the posts %s", left)
	}

	s.undoClick("wordpress.wp_users", 0)
	s.wantRows(s.rows("wordpress", tables...), before)
	w.Admin(http.MethodGet, route, "", http.StatusOK)
	if got := w.Admin(http.MethodGet, posts, "", http.StatusOK); string(got) != string(shown) {
		s.T.Errorf("WordPress shows the posts %s, want %s", got, shown)
	}
}

// undoHost deletes a host of Zabbix. Cascades remove its group, template, macro, tags and preprocessing.
func (s *site) undoHost(z apptest.Zabbix) {
	t := s.T
	template := z.Create("template", `{"host": "base", "groups": [{"groupid": "1"}]}`)
	z.Create("item", `{"hostid": "`+template+`", "name": "State", "key_": "state", "type": 2, "value_type": 4}`)
	host := z.Create("host", `{"host": "web1", "groups": [{"groupid": "2"}], "tags": [{"tag": "role", "value": "web"}],
		"templates": [{"templateid": "`+template+`"}], "macros": [{"macro": "{$FACTOR}", "value": "10"}]}`)
	item := z.Create("item", `{"hostid": "`+host+`", "name": "Load", "key_": "load", "type": 2, "value_type": 3,
		"tags": [{"tag": "unit", "value": "percent"}], "preprocessing": [{"type": 1, "params": "{$FACTOR}",
		"error_handler": 0, "error_handler_params": ""}]}`)
	z.Create("trigger", `{"description": "Overload", "expression": "last(/web1/load)>1000"}`)
	// The stored value is ten times the reported one only if the macro and the preprocessing are there.
	accepts := func(value string) {
		wait.For(t, "Zabbix to store "+value+" for web1", rig.Paced(time.Second, func() error {
			err := errors.Join(z.Report(t.Context(), "web1", "load", value),
				z.Report(t.Context(), "web1", "state", "up"))
			const unsigned = 3
			stored, unknown := z.History(t.Context(), item, unsigned)
			return errors.Join(err, unknown, wait.That(slices.Contains(stored, value+"0"), "it has %q", stored))
		}))
	}
	accepts("4")
	tables := []string{
		"hosts", "hosts_groups", "hosts_templates", "hostmacro", "host_tag", "items", "item_preproc", "item_tag",
		"item_rtdata", "functions", "triggers", "housekeeper",
	}
	before := s.rows("zabbix", tables...)

	z.Call("host.delete", `["`+host+`"]`)
	wait.For(t, "Zabbix to reject the values of web1", rig.Paced(time.Second, func() error {
		err := z.Report(t.Context(), "web1", "load", "5")
		return wait.That(errors.Is(err, apptest.ErrRejected), "the result is %v", err)
	}))

	const incomplete = 8 // hosts refer to hosts, so a cascade may have deleted more than the binlog shows
	if command := s.undoClick("zabbix.hosts", incomplete); !strings.Contains(command, "--restore-cascades") {
		t.Errorf("`%s` has taken no rows from the backup", command)
	}
	s.wantRows(s.rows("zabbix", tables...), before)
	accepts("6")
}
