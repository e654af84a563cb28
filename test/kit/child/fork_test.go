package child

import (
	"context"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

func TestPortIsFreeAtOnce(t *testing.T) {
	whileProgramsStart(t, func(int) error {
		port, err := FreePort()
		if err != nil {
			return err
		}
		return probe(port)
	})
}

func TestScriptRunsAtOnce(t *testing.T) {
	dir := t.TempDir()
	whileProgramsStart(t, func(i int) error {
		path := filepath.Join(dir, strconv.Itoa(i))
		if err := WriteScript(path, "#!/bin/sh\n", 0o700); err != nil {
			return err
		}
		return exec.Command(path).Run()
	})
}

// whileProgramsStart repeats a step while another goroutine forks.
func whileProgramsStart(t *testing.T, step func(i int) error) {
	t.Helper()
	var programs sync.WaitGroup
	defer programs.Wait()
	starting, done := context.WithCancel(t.Context())
	programs.Go(func() {
		defer done()
		for range 300 {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := 0; starting.Err() == nil; i++ {
		if err := step(i); err != nil {
			t.Fatal(err)
		}
	}
}
