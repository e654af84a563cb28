package setup

import (
	"fmt"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/settings/config"
)

// setup is what init and join share.
type setup struct {
	*cli.Setup
	out cli.Printer
	// chosen has the settings of `init --production`, by key.
	chosen map[string]string
}

func newSetup(cmd *cobra.Command, p cli.Process) *setup {
	return &setup{Setup: cli.NewSetup(cmd, p), out: cli.JSONFlag(cmd, p)}
}

// Result is the result of init and join, as --json prints it. It has no secret.
type Result struct {
	Node     string `json:"node"`
	Settings string `json:"settings"`
	Keys     string `json:"keys"`
	CA       string `json:"ca"`
	// Done is false if the operator has to start the node, and to repeat the command.
	Done     bool       `json:"done"`
	Warnings []string   `json:"warnings"`
	Next     []nextStep `json:"next"`
	// Chosen has the settings that `init --production` is about, and the number of the archive's group.
	Chosen map[string]string `json:"chosen,omitempty"`
}

// nextStep is a command that the operator should run next.
type nextStep struct {
	Purpose string `json:"purpose"`
	Command string `json:"command"`
}

// finish records that the command is done, if it is, and prints the result after the line headline.
func (s *setup) finish(cfg *config.Config, done bool, headline string, next []nextStep) error {
	if done {
		if err := s.Machine.Finish(); err != nil {
			return err
		}
	} else {
		headline = "The node " + cfg.Peers.Name + " is installed, but it does not run yet."
		next = []nextStep{{"Start it, and then run this command again", cli.StartCommand(s.Machine)}}
	}
	s.Process.DoubtIf(!done, "the node does not run yet")
	r := Result{
		cfg.Peers.Name, s.Machine.Settings, s.Machine.Keys(), cfg.CA.Cert, done,
		append([]string{}, s.Warnings...), append([]nextStep{}, next...), s.chosen,
	}
	text := fmt.Sprintf("%s\n  settings  %s\n  secrets   %s\n  CA        %s, for clients", headline, r.Settings,
		r.Keys, r.CA)
	text += chosenText(s.chosen)
	for _, step := range next {
		text += fmt.Sprintf("\n\n%s:\n  %s", step.Purpose, step.Command)
	}
	return s.out.Result(r, text)
}
