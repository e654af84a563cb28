package setup

import (
	"bufio"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/test/kit/need"
)

func TestInitInterview(t *testing.T) {
	need.NoRace(t)
	in := &initializer{setup: &setup{Setup: &cli.Setup{Process: cli.Process{Stderr: io.Discard}}}}
	ask := func(cmd *cobra.Command, answers string) error {
		in.Cmd, in.answers = cmd, bufio.NewReader(strings.NewReader(answers))
		return in.interview()
	}
	cmd := initCommand(cli.Process{})
	if err := cmd.Flags().Set("host", "k1"); err != nil {
		t.Fatal(err)
	}
	err := ask(cmd, "bucket\ns3://bucket/k\nperhaps\n\nY\n")
	want := map[string]string{"host": "k1", "archive": "s3://bucket/k", "reads": "false", "failover": "auto"}
	if got := in.FlagTexts("host", "archive", "reads", "failover"); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	if err := ask(initCommand(cli.Process{}), "\n"); !errors.Is(err, errNoAnswer) {
		t.Errorf("after the end of the input: %v", err)
	}

	// With --production, the archive and the networks need an answer, and the failover needs none.
	in.production, in.Cmd = true, initCommand(cli.Process{})
	err = errors.Join(in.choose(), ask(in.Cmd, "k1\n\ns3://bucket/k\nn\n\napp1\n10.0.1.0/24\n"))
	want["primary-networks"], want["primary-listen"] = "10.0.1.0/24", "0.0.0.0:6446"
	if got := in.FlagTexts(slices.Collect(maps.Keys(want))...); err != nil || !maps.Equal(got, want) {
		t.Errorf("with --production: got %v, %v", got, err)
	}
}

func TestOtherReaders(t *testing.T) {
	need.NoRace(t)
	var rows [][][]byte
	for _, line := range []string{
		"1,repl,k1:1,,Binlog Dump GTID", "2,repl,k9:2,,Query", "3,kingbus,k2:3,,Binlog Dump",
		"4,cdc,c1:4,,Binlog Dump", "5",
	} {
		var row [][]byte
		for value := range strings.SplitSeq(line, ",") {
			row = append(row, []byte(value))
		}
		rows = append(rows, row)
	}
	if got := otherReaders(rows, "repl"); !slices.Equal(got, []string{"kingbus@k2:3", "repl@k1:1"}) {
		t.Errorf("got %v", got)
	}
}
