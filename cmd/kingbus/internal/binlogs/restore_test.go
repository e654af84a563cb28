package binlogs

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/remote"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/restore"
)

// TestRestoreSubcommands: each flag of the forms without a subcommand belongs to a subcommand, or is its argument.
func TestRestoreSubcommands(t *testing.T) {
	cmd := restoreCommand(cli.Process{})
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		has := func(sub *cobra.Command) bool { return sub.Name() == f.Name || sub.Flags().Lookup(f.Name) != nil }
		if !slices.ContainsFunc(cmd.Commands(), has) {
			t.Errorf("no subcommand has --%s", f.Name)
		}
	})
}

// restoringWith returns a restore whose node gives these answers in turn. An error is a status and
// a body.
func restoringWith(t *testing.T, out *bytes.Buffer, answers ...any) (r *restoring, asked *[]api.RestoreServer) {
	t.Helper()
	asked = new([]api.RestoreServer)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var ask api.RestoreServer
		_ = json.NewDecoder(req.Body).Decode(&ask)
		*asked = append(*asked, ask)
		next := answers[0]
		answers = answers[1:]
		if f, failed := next.(api.Failure); failed {
			w.WriteHeader(http.StatusConflict)
			next = f
		}
		_ = json.NewEncoder(w).Encode(next)
	}))
	t.Cleanup(srv.Close)
	return &restoring{
		p:  cli.Process{Stdout: out, Stderr: io.Discard},
		c:  remote.NodeRestorer{Client: cli.NewClient(srv.URL, "", nil).Client},
		on: api.RestoredServer{Host: "r1", Port: 3306}, out: cli.TextTo(out), despite: &cli.Despite{},
	}, asked
}

// TestRestorePlan: the plan names both transactions, and the zone of the time.
func TestRestorePlan(t *testing.T) {
	at := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	var out bytes.Buffer
	r, _ := restoringWith(t, &out, restore.Plan{
		End: binlog.Position{File: "binlog.000007", Pos: 9}, Version: "8.4.3", Left: 5,
		Last: &restore.Transaction{GTID: "u:4", Committed: at.Add(-time.Second)},
	})
	if err := r.plan(t.Context(), api.PlanRestore{Time: at}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"r1:3306, MySQL 8.4.3", "everything before 2026-12-01 12:00:00 UTC",
		"u:4, committed at 2026-12-01 11:59:59 UTC",
		"no later one", "5 transactions, up to binlog.000007:9",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the plan lacks %q:\n%s", want, out.String())
		}
	}
}

// TestDoubtAfterReplay: a doubt that only the restored server shows gives the exit code 9, unless it is accepted.
func TestDoubtAfterReplay(t *testing.T) {
	t.Parallel()
	for accepted, want := range map[string]int{"backup": cli.ExitDoubt, "statement": 0} {
		var out bytes.Buffer
		done := restore.Progress{Done: true}
		done.Doubts.Add("statement", "the rows may differ")
		r, asked := restoringWith(t, &out, restore.Plan{JudgeAfter: new(gtid.Set)}, done)
		r.despite.Accept(accepted)
		err := r.onServer(t.Context(), api.PlanRestore{Latest: true}, nil, false, false)
		if (err == nil) != (want == 0) || err != nil && cli.ExitCode(err) != want || (*asked)[1].JudgeAfter == nil ||
			!strings.HasSuffix(out.String(), "1 doubt:\nWARNING: the rows may differ\n") {
			t.Errorf("despite %s: got %v after %+v, and %q", accepted, err, *asked, out.String())
		}
	}
}

// TestRestoreRun repeats requests until the server is restored. It begins only once, and survives a
// node that does not answer for a moment.
func TestRestoreRun(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	var plan restore.Plan
	plan.Doubt("statement", "the rows may differ")
	r, asked := restoringWith(t, &out, plan,
		api.Failure{Error: "no leader", Code: api.CodeNoLeader}, restore.Progress{Left: 5},
		api.Failure{Error: "it restarts", Code: api.CodeInternal}, restore.Progress{Done: true, EventsOff: true})
	r.despite.Accept("statement")
	if err := r.plan(t.Context(), api.PlanRestore{Latest: true, BackupGTIDs: restore.AsServer}); err != nil {
		t.Fatal(err)
	}
	if err := r.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	steps := (*asked)[1:]
	if len(steps) != 4 || !steps[1].Begin || steps[1].BackupGTIDs != restore.AsServer || steps[2].Begin ||
		steps[3].Begin || len(steps[3].Doubts) != 1 {
		t.Errorf("the requests: %+v", steps)
	}
	if !strings.Contains(out.String(), "r1:3306 has everything") ||
		!strings.Contains(out.String(), "event_scheduler") ||
		!strings.HasSuffix(out.String(), "1 doubt:\nWARNING: the rows may differ\n") {
		t.Errorf("said %q", out.String())
	}
}
