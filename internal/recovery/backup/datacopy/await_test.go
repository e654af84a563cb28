package datacopy

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/recovery/restore"
)

// TestLongWaitIsExplained: a donor with an errant transaction must not look like a hang.
func TestLongWaitIsExplained(t *testing.T) {
	var c Copy
	var steps []string
	c.Progress = func(step, _ string, _, _ uint64) { steps = append(steps, step) }
	judge := c.explained(func(*archived.Archive) error { return fmt.Errorf("%w: 0-2-7", restore.ErrUnarchived) })
	for range 20 {
		if judge(nil) == nil {
			t.Fatal("the error is lost")
		}
	}
	if len(steps) != 1 || !strings.Contains(steps[0], "0-2-7") {
		t.Errorf("got %q", steps)
	}
}

// TestAwaitsFirstFile: a backup right after `server prepare` finds an archive without binlog.
func TestAwaitsFirstFile(t *testing.T) {
	for wait, want := range map[time.Duration]string{time.Second: "after 1s, the archive has no", time.Minute: ""} {
		synctest.Test(t, func(t *testing.T) {
			c, began, step := Copy{}, time.Now(), ""
			c.Wait, c.Progress = wait, func(text, _ string, _, _ uint64) { step = text }
			c.Open = func(context.Context) (*archived.Archive, error) {
				if time.Since(began) < 10*time.Second {
					return nil, disaster.ErrNoFiles
				}
				return &archived.Archive{}, nil
			}
			wantError(t, c.AwaitArchive(t.Context(), func(*archived.Archive) error { return nil }), want)
			if !strings.Contains(step, "no binlog files") {
				t.Errorf("the last step is %q", step)
			}
		})
	}
}

// TestViews: each view loads the newest binlog file, which can have a gigabyte.
func TestViews(t *testing.T) {
	c, opened := Copy{}, 0
	c.Progress = func(string, string, uint64, uint64) {}
	c.Open = func(context.Context) (*archived.Archive, error) {
		opened++
		return &archived.Archive{}, nil
	}
	for i, step := range []struct {
		await func(context.Context, func(*archived.Archive) error) error
		want  int
	}{{c.AwaitFurther, 1}, {c.AwaitFurther, 1}, {c.AwaitArchive, 2}, {c.AwaitFurther, 2}} {
		wantError(t, step.await(t.Context(), func(*archived.Archive) error { return nil }), "")
		if opened != step.want {
			t.Errorf("step %d: the archive was opened %d times, want %d", i, opened, step.want)
		}
	}
}
