package binlogs

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/machine"
	"kingbus/internal/setup/schedule"
)

// TestScheduleOutput checks the texts and the exit codes. Package schedule has the tests of the rules.
func TestScheduleOutput(t *testing.T) {
	const password = "a-secret"
	for want, c := range map[string]struct {
		change func(*schedule.Options)
		dry    bool
		code   int
	}{
		"--from r1":       {change: func(o *schedule.Options) { o.From = []string{" r1"} }, dry: true},
		"it is unknown":   {change: func(*schedule.Options) {}},
		"without blanks":  {change: func(o *schedule.Options) { o.From = []string{"a b=r1"} }, code: cli.ExitUsage},
		"--replace needs": {change: func(o *schedule.Options) { o.Replace = []string{"key"} }, code: cli.ExitUsage},
		"no terminal":     {change: func(o *schedule.Options) { o.PasswordFile = "" }, code: cli.ExitUsage},
		"--unencrypted":   {change: func(o *schedule.Options) { o.Unencrypted = false }, code: cli.ExitUsage},
		"mount the":       {change: func(o *schedule.Options) { o.Archive.URL += "2" }, code: cli.ExitFailed},
	} {
		on := schedule.Machine{
			Root: t.TempDir(), MySQL: &machine.Owner{UID: os.Getuid(), GID: os.Getgid()},
			Systemctl: func(context.Context, ...string) (string, error) { return "LoadState=loaded", nil },
			Try: func(context.Context, *machine.Owner, bool) (string, error) {
				return "warning: r1 is down\n", nil
			},
		}
		if err := os.MkdirAll(on.Root+"/srv/archive", 0o700); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		s := backupSchedule{p: cli.Process{Stdin: strings.NewReader(password + "\n"), Stdout: &out, Stderr: &out}}
		s.opts.Archive.URL, s.opts.PasswordFile, s.opts.Unencrypted = "file:///srv/archive", "-", true
		c.change(&s.opts)
		err, code := s.checkFlags(), 0
		if err == nil {
			err = cli.WithCode(cli.ExitFailed, s.run(t.Context(), on, cli.TextTo(&out), c.dry))
		}
		if err != nil {
			code = cli.ExitCode(err)
			out.WriteString(err.Error())
		}
		if got := out.String(); code != c.code || !strings.Contains(got, want) || strings.Contains(got, password) {
			t.Errorf("want %q and the exit code %d, got %d:\n%s", want, c.code, code, got)
		}
	}
}
