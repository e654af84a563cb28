package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
)

// A command can succeed with a warning, or with work left. It notes that with DoubtIf. With --strict, the exit
// code is then ExitDoubt. The flag changes neither what a command does nor its standard output. A reason why data may
// be wrong is no such warning: see Despite.

// StrictFlag adds --strict to a command. when completes the help.
func StrictFlag(cmd *cobra.Command, when string) *bool {
	return cmd.Flags().Bool("strict", false, fmt.Sprintf("exit with %d if %s", ExitDoubt, when))
}

// doubtList has the doubts of one run. It is safe for concurrent use.
type doubtList struct {
	mu      sync.Mutex
	reasons []string
}

// Reasons that several commands have. Their output has the details.
const (
	HasWarnings = "there are warnings"
	WorkLeft    = "work is left"
)

// DoubtIf notes a reason for which --strict fails.
func (p Process) DoubtIf(applies bool, reason string) {
	if !applies || p.doubts == nil {
		return
	}
	p.doubts.mu.Lock()
	defer p.doubts.mu.Unlock()
	if !slices.Contains(p.doubts.reasons, reason) {
		p.doubts.reasons = append(p.doubts.reasons, reason)
	}
}

// Warnings returns standard error, for the warnings that count as doubts.
func (p Process) Warnings() io.Writer { return warningWriter{p} }

type warningWriter struct{ p Process }

func (w warningWriter) Write(text []byte) (int, error) {
	w.p.DoubtIf(len(text) > 0, HasWarnings)
	return w.p.Stderr.Write(text)
}

// StrictFailure returns the error of --strict for a command that has succeeded, or nil. p must come from ForRun.
func (p Process) StrictFailure(cmd *cobra.Command) error {
	d := p.doubts
	d.mu.Lock()
	defer d.mu.Unlock()
	strict, _ := cmd.Flags().GetBool("strict") // false if the command lacks the flag
	if !strict || len(d.reasons) == 0 {
		return nil
	}
	return WithCode(ExitDoubt, fmt.Errorf("--strict: the command has finished, but %s", strings.Join(d.reasons, "; ")))
}
