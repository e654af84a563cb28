package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// A command does not exit with 0 if it knows that its result may be wrong, unless the operator has accepted exactly
// that. Each such reason has a code for --despite.
//
//   - Before its change, a command calls Refuse or Ask.
//   - After its change, it calls Open. If a reason is open, it starts and renames nothing, and returns Unfinished.
//   - For a flag that names the risk, it calls Accept. --yes is no such flag.

// Reason says why the result of a command may be wrong.
type Reason struct{ Code, Text string }

// Despite has the codes that the operator has accepted. The zero value has none.
type Despite struct {
	p               Process
	known, accepted []string
}

// DespiteFlag adds --despite to a command. codes are all that the command can refuse with. Without any, they are
// those of findings, which the node may know better.
func DespiteFlag(cmd *cobra.Command, p Process, codes ...string) *Despite {
	d := &Despite{p: p, known: codes}
	cmd.Flags().Var(despiteValue{d}, "despite", "go on although the result may be wrong for the reasons with these "+
		"`CODES`: "+cmp.Or(strings.Join(codes, ", "), "those of the findings that a refusal names"))
	Repeatable(cmd, "despite")
	return d
}

type despiteValue struct{ d *Despite }

func (v despiteValue) Type() string   { return "strings" }
func (v despiteValue) String() string { return strings.Join(v.d.accepted, ",") }

func (v despiteValue) Set(text string) error {
	for code := range strings.SplitSeq(text, ",") {
		if code = strings.TrimSpace(code); len(v.d.known) > 0 && !slices.Contains(v.d.known, code) {
			return fmt.Errorf("the codes are %s", strings.Join(v.d.known, ", "))
		}
		v.d.Accept(code)
	}
	return nil
}

// Accept accepts some codes.
func (d *Despite) Accept(codes ...string) { d.accepted = append(d.accepted, codes...) }

// Accepted returns the accepted codes, for a node that applies them.
func (d *Despite) Accepted() []string { return d.accepted }

// Open returns the reasons that are not accepted.
func (d *Despite) Open(reasons ...Reason) []Reason {
	return slices.DeleteFunc(slices.Clone(reasons), func(r Reason) bool { return slices.Contains(d.accepted, r.Code) })
}

// Refuse returns nil if all reasons are accepted. Otherwise, the error has the command that accepts them.
func (d *Despite) Refuse(reasons ...Reason) error { return d.RefuseFor("", reasons...) }

// RefuseFor is Refuse with a better way on, which comes first. That is a text for people, or "".
func (d *Despite) RefuseFor(better string, reasons ...Reason) error {
	open := d.Open(reasons...)
	if len(open) == 0 {
		return nil
	}
	ways := "\nTo accept that, run:\n  "
	if better != "" {
		ways = "\n" + better + "\nTo accept the risk, run:\n  "
	}
	return WithCode(ExitFailed, errors.New("nothing was changed, because the result may be wrong:"+ReasonLines(open)+
		ways+d.Command(open)))
}

// Ask is Refuse, but at a terminal, the operator can accept the reasons by typing their codes.
func (d *Despite) Ask(ctx context.Context, reasons ...Reason) error {
	if open := d.Open(reasons...); len(open) > 0 && IsTerminal(d.p.Stdin) {
		fmt.Fprintf(d.p.Stderr, "\nThe result may be wrong:%s\n", ReasonLines(open))
		if Confirmed(ctx, d.p, Codes(open)) {
			d.Accept(strings.Split(Codes(open), ",")...)
		}
	}
	return d.Refuse(reasons...)
}

// Unfinished returns the error for open reasons that have shown after the change, or nil if there are none. state
// says what the command has left, and next how to go on.
func Unfinished(open []Reason, state, next string) error {
	if len(open) == 0 {
		return nil
	}
	return WithCode(ExitDoubt, errors.New(state+", but the result may be wrong:"+ReasonLines(open)+"\n"+
		cmp.Or(next, "Check that before you use it. --despite "+Codes(open)+" accepts it in advance")))
}

// Command returns the user's command line with further arguments, and with the flag that accepts some reasons.
func (d *Despite) Command(open []Reason, more ...string) string {
	if len(open) > 0 {
		more = append(more, "--despite", Codes(open))
	}
	return d.p.CommandLine(more...)
}

// Codes returns the value of --despite for some reasons.
func Codes(reasons []Reason) string {
	var codes []string
	for _, r := range reasons {
		codes = append(codes, r.Code)
	}
	slices.Sort(codes)
	return strings.Join(slices.Compact(codes), ",")
}

// ReasonLines returns a line break and an indented line for each reason.
func ReasonLines(reasons []Reason) (text string) {
	for _, r := range reasons {
		text += "\n  " + Printable(r.Code+": "+r.Text)
	}
	return text
}
