package backup

import (
	"testing"
)

func TestJudgeMachine(t *testing.T) {
	wantError(t, judgeOpenFiles(1500, 4096), "")
	wantError(t, judgeOpenFiles(1500, 1024), "Raise the hard limit")
}
