package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kingbus/test/kit/wait"
)

// A picture is an SVG with the output of a command, and notes behind its lines.
const (
	pictureColumns = 110
	noteColumn     = 64 // where a note begins, unless the line is longer
	valueColumn    = 15 // where the rest of a long line continues, as `kingbus status` aligns its values
)

// note explains the next line that begins with a text, after blanks.
type note struct{ line, text string }

// What the pictures explain.
var (
	healthyNotes = []note{
		{"last failover", "the first lines are the verdict"},
		{"node", "serves replicas"},
		{"cluster", "the nodes, as this one sees them"},
		{"source", "gets new transactions"},
		{"committed", "on the disks of a majority"},
		{"binlog", "what replicas can get"},
		{"gtid purged", "transactions that are no longer stored"},
		{"replicas", "of this node; the others show theirs"},
	}
	lostNotes = []note{
		{"source", "no connection"},
		{"committed", "replicas get everything up to here"},
	}
)

// takePictures writes pictures of a healthy cluster and of one that has lost its source into a
// folder: status.svg and source-lost.svg.
func (d *demo) takePictures(ctx context.Context) error {
	leader, err := d.awaitLeader(ctx, func(trouble, _ string) bool { return trouble == "" })
	if err != nil {
		return err
	}
	pause(ctx, 10*time.Second) // so that the picture shows a cluster at work
	if err := d.takePicture(ctx, leader, "status.svg", healthyNotes, "status"); err != nil {
		return err
	}
	if err := leader.command(ctx, "config", "reset", "kingbus_failover"); err != nil {
		return err
	}
	d.source.Kill()
	defer d.work.cancel() // otherwise close would wait until the writers give up on the source
	leader, err = d.awaitLeader(ctx, func(_, next string) bool { return strings.Contains(next, "kingbus failover") })
	if err != nil {
		return err
	}
	return d.takePicture(ctx, leader, "source-lost.svg", lostNotes, "source", "show")
}

// awaitLeader returns the leader once its status is as wanted. until gets what is wrong with the
// connection to the source, and the next step.
func (d *demo) awaitLeader(ctx context.Context, until func(trouble, next string) bool) (*kingbus, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var leader *kingbus
	err := wait.Until(ctx, func() error {
		seen := errors.New("no node leads")
		for _, k := range d.nodes {
			st, err := k.status(ctx)
			if err != nil || !st.Node.Leader {
				continue
			}
			trouble := strings.Join(st.Source.SemiSync.Risks, "; ")
			if !st.Source.Connected || len(st.Replicas) == 0 {
				trouble = "no source, or no replica"
			}
			if until(trouble, st.Source.NextStep) {
				leader = k
				return nil
			}
			seen = fmt.Errorf("%s leads, with the trouble %q and the next step %q", k.name, trouble, st.Source.NextStep)
		}
		return seen
	})
	if err != nil {
		return nil, fmt.Errorf("the cluster does not get into the state for the picture: %w", err)
	}
	return leader, nil
}

// takePicture writes a picture of a command on a node.
func (d *demo) takePicture(ctx context.Context, k *kingbus, file string, notes []note, command ...string) error {
	text, err := k.output(ctx, command...)
	if err != nil {
		return err
	}
	svg, err := picture("kingbus "+strings.Join(command, " "), text, notes)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.cfg.Pictures, file), []byte(svg), 0o644)
}

// picture returns the file. The notes are in the order of their lines. picture fails if a note has
// no line or no space, so it never shows notes that do not fit the program.
func picture(command, output string, notes []note) (string, error) {
	lines := []string{"# " + command}
	for line := range strings.Lines(strings.TrimSpace(output)) {
		lines = append(lines, wrap(strings.TrimRight(line, " \n"))...)
	}
	var b strings.Builder
	fmt.Fprintf(
		&b,
		openSVG,
		int(pictureColumns*cellWidth)+2*recordMargin,
		len(lines)*cellHeight+2*recordMargin,
		"",
	)
	fmt.Fprintf(&b, "<g transform=\"translate(%d,%[1]d)\">\n", recordMargin)
	for row, line := range lines {
		class := ""
		if row == 0 {
			class = ` class="e"`
		}
		if line != "" {
			writeLine(&b, row, 0, class, line)
		}
		if len(notes) == 0 || !strings.HasPrefix(strings.TrimSpace(line), notes[0].line) {
			continue
		}
		column := max(noteColumn, len([]rune(line))+2)
		if column+len([]rune(notes[0].text)) > pictureColumns {
			return "", fmt.Errorf("no space for the note %q behind %q", notes[0].text, line)
		}
		writeLine(&b, row, column, ` class="n"`, notes[0].text)
		notes = notes[1:]
	}
	if len(notes) > 0 {
		return "", fmt.Errorf("no line for the note %q in:\n%s", notes[0].text, output)
	}
	b.WriteString("</g>\n</svg>\n")
	return b.String(), nil
}

// wrap breaks a line that is too long at blanks.
func wrap(line string) (lines []string) {
	for {
		text := []rune(line)
		at := pictureColumns
		for len(text) > pictureColumns && at > valueColumn && text[at] != ' ' {
			at--
		}
		if len(text) <= pictureColumns || at == valueColumn {
			return append(lines, cut(line, pictureColumns))
		}
		lines = append(lines, string(text[:at]))
		line = strings.Repeat(" ", valueColumn) + string(text[at+1:])
	}
}
