package repair

import (
	"errors"
	"fmt"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/disaster"
)

// A recovered cluster replaces the archive's binlog from its own end on. So `recover` compares the
// data folder with the archive first.

// discardFlag is the flag that allows a recovery although the archive has later files.
const discardFlag = "discard-newer-archived-files"

// comparisonText returns a paragraph for the plan.
func comparisonText(e disaster.Comparison) string {
	const replaced = `The new cluster replaces what the archive has after this node's end. It gets these
transactions again only if the source still has them. To keep them, use
"kingbus recover --from-archive" with an empty data directory instead.
`
	switch url := cli.Printable(e.URL); {
	case e.Ahead:
		return fmt.Sprintf("\nTHE ARCHIVE HAS MORE than this node: %s ends at %s.\n%s", url,
			cli.Printable(e.End.String()), replaced)
	case e.Error != "":
		return fmt.Sprintf("\nTHE ARCHIVE WAS NOT COMPARED with this node: %s: %s\n%s", url, cli.Printable(e.Error),
			replaced)
	case url != "":
		return fmt.Sprintf("\nThe archive %s has nothing that this node lacks.\n", url)
	}
	return ""
}

// staleError returns an error if the archive has later files than the node.
func staleError(e disaster.Comparison) error {
	if !e.Stale() {
		return nil
	}
	return errors.New("nothing was changed: the archive has " + cli.Count(e.LaterFiles, "binlog file") + " after " +
		"the end of this data directory. Use --from-archive with an empty data directory, or give --" + discardFlag)
}
