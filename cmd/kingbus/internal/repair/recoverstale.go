package repair

import (
	"fmt"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/disaster"
)

// A recovered cluster replaces the archive's binlog from its own end on. So `recover` compares the
// data folder with the archive first.

// discardFlag is the flag that allows a recovery although the archive has later commits.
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

// The codes for --despite.
const (
	newerCode      = "newer_archive"
	corruptCode    = "corrupt"
	incompleteCode = "incomplete_archive"
)

// staleReasons returns why the new cluster may replace commits in the archive.
func staleReasons(e disaster.Comparison) []cli.Reason {
	const keep = ". To keep them, use --from-archive with an empty data directory"
	switch {
	case e.Ahead:
		return []cli.Reason{{Code: newerCode, Text: "the archive ends at " + e.End.String() + ", after this data " +
			"directory, and the new cluster would replace the commits in between" + keep}}
	case e.Error != "":
		return []cli.Reason{{Code: newerCode, Text: "the archive cannot be read, so it may have later commits, which " +
			"the new cluster would replace. Make it readable, and run the command again"}}
	}
	return nil
}
