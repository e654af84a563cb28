package repair

import (
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/binlogs"
	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/gtid"
)

// The flags of `kingbus recover` that need --from-archive, besides binlogs.UnloggedFlag.
const (
	takeOverFlag  = "take-over-archive"
	newSourceFlag = "new-source"
)

// archiveOptions has the values of these flags.
type archiveOptions struct {
	takeOver bool
	unlogged gtid.Set
	host     string // of the new source; "" if the source stays
	port     uint16
}

// archiveFlags adds the flags to a command. The result parses them.
func archiveFlags(cmd *cobra.Command) func(fromArchive bool) (archiveOptions, error) {
	takeOver := cmd.Flags().Bool(takeOverFlag, false, "do not check whether the former cluster still writes into "+
		"the archive")
	unlogged := cmd.Flags().String(binlogs.UnloggedFlag, "",
		"the GTID `set` that the source got from a backup or CLONE, "+
			"and that is in no binlog. Needed only if the archive does not record it, as with kingbus 0.3.0: see "+
			"docs/upgrade-steps.md#data-from-older-versions")
	source := cmd.Flags().String(newSourceFlag, "", "the MySQL servers are lost too: `HOST:PORT` of the server "+
		"that replaces the source")
	return func(fromArchive bool) (o archiveOptions, err error) {
		for _, name := range []string{takeOverFlag, binlogs.UnloggedFlag, newSourceFlag} {
			if cmd.Flags().Changed(name) && !fromArchive {
				return o, cli.UsageError("--%s needs --from-archive", name)
			}
		}
		o.takeOver = *takeOver
		if o.unlogged, err = gtid.ParseAnySet(*unlogged); err != nil {
			return o, cli.UsageError("--%s: %v", binlogs.UnloggedFlag, err)
		}
		if !cmd.Flags().Changed(newSourceFlag) {
			return o, nil
		}
		if o.host, o.port, err = input.Server(*source, 3306); err != nil {
			return o, cli.UsageError("--%s: %v", newSourceFlag, err)
		}
		return o, nil
	}
}

// address returns the address of the new source, or "".
func (o archiveOptions) address() string {
	if o.host == "" {
		return ""
	}
	return net.JoinHostPort(o.host, strconv.Itoa(int(o.port)))
}
