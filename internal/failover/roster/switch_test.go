package roster

import (
	"errors"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// TestSteps follows a switch through its steps, and lets each step fail once.
func TestSteps(t *testing.T) {
	order := []Step{StepCheck, StepFence, StepCatchUp, StepPromote, StepFollow, StepAttach, StepDone}
	ends := map[Step]Step{
		StepCheck: StepFailed, StepFence: StepUndo, StepCatchUp: StepUndo, StepPromote: StepUndo,
		StepFollow: StepDone, StepAttach: StepDone, StepUndo: StepFailed,
	}
	s := Switch{Step: StepCheck}
	for i, step := range order[:len(order)-1] {
		if s.Step != step || s.Ended() {
			t.Fatalf("step %d is %s, want %s", i, s.Step, step)
		}
		failed := s.Next(errors.Join(errors.New("broken"), errors.New("twice")), time.Second)
		if failed.Step != ends[step] || !strings.Contains(failed.Error, "broken; twice") {
			t.Errorf("%s has failed: %+v, want %s", step, failed, ends[step])
		}
		s = s.Next(nil, time.Second)
	}
	if s.Step != StepDone || !s.Ended() || len(s.Took) != 6 || s.Took[5] != (StepTime{StepAttach, 1}) {
		t.Errorf("the end is %+v", s)
	}
	undone := Switch{Step: StepUndo, Error: "first"}.Next(errors.New("second"), 0)
	if undone.Step != StepFailed || !strings.Contains(undone.Error, "first") ||
		!strings.Contains(undone.Error, "second") {
		t.Errorf("the previous state was not restored: %+v", undone)
	}
}

// TestLongError: the settings of the cluster have a limit. A switch has to fit, or it never ends.
func TestLongError(t *testing.T) {
	long := errors.New(strings.Repeat("ü", 4<<20))
	for _, step := range []Step{StepCheck, StepFence, StepAttach, StepUndo} {
		if s := (Switch{Step: step}).Next(long, 0); len(s.Error) > 2*maxError || !utf8.ValidString(s.Error) {
			t.Errorf("%s has failed: an error of %d bytes", step, len(s.Error))
		}
	}
}
