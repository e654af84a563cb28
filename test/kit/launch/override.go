package launch

import (
	"slices"
	"strings"
)

// lists are the flags that some command takes several times. TestRepeatedFlags compares them with the commands.
var lists = strings.Fields(`--accept-key --account --binlog --can-stop --connection --despite --exclude --expect --from
	--goal --ignore --ignore-client --ignore-table --kind --priority --privileges --remove --replace --replica
	--servers --skip --skip-gtid --table --tables --tls-name --variable --where`)

// Override returns the arguments for kingbus without the flags that later ones override. So a helper can give
// defaults, and its callers can append other values, which kingbus itself would refuse.
func Override(args []string) (rest []string) {
	needsValue := func(i int) bool {
		return !strings.Contains(args[i], "=") && i+1 < len(args) && !strings.HasPrefix(args[i+1], "--")
	}
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	for i := 0; i < end; i++ {
		name, _, _ := strings.Cut(args[i], "=")
		later := i + 1 + slices.IndexFunc(args[i+1:end], func(arg string) bool {
			return strings.HasPrefix(arg+"=", name+"=")
		})
		switch {
		case later == i || !strings.HasPrefix(name, "--") || slices.Contains(lists, name):
			rest = append(rest, args[i])
		case needsValue(i) && (needsValue(later) || args[later] != name): // otherwise, an argument follows a switch
			i++
		}
	}
	return append(rest, args[end:]...)
}
