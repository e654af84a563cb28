package backup

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
)

// TestSignals: only a finished copy outlasts a signal, and only if the operator has not cancelled it.
func TestSignals(t *testing.T) {
	rig.Declare(t)
	flavours := need.More(t, nil, []mysqltest.Flavour{mysqltest.MariaDB118})
	t.Parallel()
	for _, flavour := range flavours {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // under nohup, the commands would ignore it
		s := newSite(t, flavour, "file://"+t.TempDir())
		// The limits make the copy and the upload last for at least 20 seconds.
		s.query(s.source, "CREATE TABLE d.noise SELECT RANDOM_BYTES(1000) AS b FROM d.seq_1_to_20000")
		create := slices.Concat([]string{"backup", "create", "--from", s.source.Addr()}, s.login,
			[]string{"--resume-within", "1h"})
		slow := func(flag string) *exec.Cmd { return s.command(append(slices.Clip(create), flag, "1MB")...) }
		s.signalAt(slow("--copy-bandwidth"), "copying", syscall.SIGHUP, 1)
		s.wantCopies(0)
		s.signalAt(slow("--upload-bandwidth"), "storing", syscall.SIGINT, 1)
		s.wantCopies(0)
		s.signalAt(slow("--upload-bandwidth"), "storing", syscall.SIGTERM, 1)
		s.wantCopies(1)
		s.source.Kill()
		rig.Wants(t, s.run(0, nil, create...), "resuming")
		s.wantCopies(0)

		test := s.command("backup", "test")
		test.Path, test.Args = "/usr/bin/env", append([]string{"env", "nohup"}, test.Args...)
		s.signalAt(test, "fetching", syscall.SIGHUP, 0)
	}
}

// signalAt runs a command, and sends it a signal when a step begins.
func (s *site) signalAt(cmd *exec.Cmd, step string, sig syscall.Signal, code int) {
	s.Helper()
	out, err := cmd.StderrPipe()
	s.must(err)
	s.must(cmd.Start())
	sent := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		s.Log(lines.Text())
		if !sent && strings.HasPrefix(lines.Text(), step) {
			s.must(cmd.Process.Signal(sig))
			sent = true
		}
	}
	err = cmd.Wait()
	if !sent || cmd.ProcessState.ExitCode() != code {
		s.Fatalf("%v at %q (sent: %t): got %v, want the exit code %d", sig, step, sent, err, code)
	}
}

func (s *site) wantCopies(want int) {
	s.Helper()
	if left, _ := filepath.Glob(s.work + "/kingbus-*"); len(left) != want {
		s.Fatalf("%v are left, want %d", left, want)
	}
}
