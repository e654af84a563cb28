package setup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
)

// ShownSetting is a setting as `kingbus config show --json` prints it. Name is the name in SQL, if
// there is one.
type ShownSetting struct {
	variable.Shown
	// Origin is originCluster, originNode, or that of config.Given.
	Origin string `json:"origin"`
	// Dynamic reports whether `kingbus config set` can change the setting.
	Dynamic bool `json:"dynamic"`

	typed string // the node's own value, as it was given
}

const (
	originCluster = "the cluster"
	originNode    = "this node" // which does not say more
)

func configShowCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [NAME…]",
		Short: "Show the settings that are in effect on a node, and where they come from",
		Long: `Show the settings that are in effect on a running node, and where each comes from: the cluster,
a flag, an environment variable, a line of the settings file, or the default. Passwords are hidden.
The last column has the name and the value for SET PERSIST. In scripts, use --json.

With the read-only token, the list has only the settings that
` + "`kingbus config set`" + ` can change.`,
		Example: "  kingbus config show\n  kingbus config show retain-age retain-size\n  kingbus config show --json",
		Args:    cobra.ArbitraryArgs,
	}
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, settingNames, func(ctx context.Context, c *cli.Client, names []string) error {
		list, err := shownSettings(ctx, c)
		if err == nil && len(names) > 0 {
			list, err = selectSettings(list, names)
		}
		if err != nil {
			return err
		}
		if *out.AsJSON {
			return cli.WriteJSON(p.Stdout, list)
		}
		return writeSettings(p.Stdout, list)
	})
}

// shownSettings returns the settings in effect: first those that can be changed for the cluster.
func shownSettings(ctx context.Context, c *cli.Client) ([]ShownSetting, error) {
	variables, err := api.OpListVariables.Call(ctx, c.Client)
	if err != nil {
		return nil, err
	}
	var source api.Followed
	given, err := api.OpListSettings.Call(ctx, c.Client)
	if err == nil {
		source, err = api.OpGetSource.Call(ctx, c.Client)
	} else if api.HasCode(err, api.CodeNotFound, api.CodeForbidden) {
		err = nil
	}
	return mergeSettings(variables, given, source), err
}

func mergeSettings(variables []variable.Shown, given []config.Given, source api.Followed) []ShownSetting {
	var list []ShownSetting
	overrides := sourceOverrides(source, given)
	for _, v := range variables {
		s := ShownSetting{Shown: v, Origin: originNode, Dynamic: true}
		if i := slices.IndexFunc(given, func(g config.Given) bool { return g.Key == v.Setting }); i >= 0 {
			s.Origin, s.typed = given[i].Origin, given[i].Value
			given = slices.Delete(slices.Clone(given), i, i+1)
		}
		if v.Set {
			s.Origin = originCluster
		}
		if value, has := overrides[v.Setting]; has {
			s.Value, s.Set, s.Origin = value, true, originCluster
		}
		list = append(list, s)
	}
	for _, g := range given {
		s := ShownSetting{Origin: g.Origin, typed: g.Value}
		s.Name, s.Setting, s.Value, s.Own = g.Key, g.Key, g.Value, g.Value
		if value, has := overrides[g.Key]; has {
			s.Value, s.Set, s.Origin = value, true, originCluster
		}
		list = append(list, s)
	}
	return list
}

// sourceOverrides returns the settings that `kingbus source change` or a switchover has replaced.
func sourceOverrides(f api.Followed, given []config.Given) map[string]string {
	said, values := f.Said, map[string]string{}
	for key, text := range map[string]*string{
		"source-tls-ca": said.SSLCA, "source-tls-cert": said.SSLCert, "source-tls-key": said.SSLKey,
		"source-compression": said.Compression, "start": said.Start,
	} {
		if text != nil {
			values[key] = *text
		}
	}
	if said.Host != nil || said.Port != nil || said.User != nil {
		user := ""
		if said.User != nil {
			user = *said.User
		} else if i := slices.IndexFunc(given, func(g config.Given) bool { return g.Key == "source" }); i >= 0 {
			user, _, _ = strings.Cut(strings.TrimPrefix(given[i].Value, "mysql://"), "@")
		}
		values["source"] = "mysql://" + user + "@" + f.Link.Address
	}
	if said.SSL != nil || said.SSLVerify != nil {
		values["source-tls"] = "(see kingbus source show)"
	}
	if said.ZstdLevel != nil {
		values["source-zstd-level"] = fmt.Sprint(*said.ZstdLevel)
	}
	if said.HeartbeatSeconds != nil {
		values["source-heartbeat"] = time.Duration(*said.HeartbeatSeconds * float64(time.Second)).String()
	}
	if f.HasPassword {
		values["source-password"] = config.Secret{}.String()
		values["source-password-file"], values["source-password-command"] = "", ""
	}
	return values
}

func selectSettings(list []ShownSetting, names []string) (selected []ShownSetting, err error) {
	for _, name := range names {
		key := input.Key(name)
		if d, ok := variable.Lookup(name); ok {
			key = d.Setting.Key
		}
		i := slices.IndexFunc(list, func(s ShownSetting) bool { return s.Setting == key })
		switch {
		case i >= 0:
			selected = append(selected, list[i])
		case slices.Contains(settingKeys(), key):
			return nil, fmt.Errorf(
				"the node does not show %s: it runs an older kingbus, or the token is read-only",
				key,
			)
		default:
			name, _, _ = strings.Cut(name, "=") // the value may be a password
			return nil, cli.UsageError("%.64q is not a setting%s", name, input.Suggest(name, settingKeys()))
		}
	}
	return selected, nil
}

// settingKeys returns the names of all settings of a node.
func settingKeys() (keys []string) {
	for _, s := range config.Settings() {
		if !s.Command {
			keys = append(keys, s.Key)
		}
	}
	return keys
}

func settingNames(context.Context, *cli.Client) ([]string, error) { return settingKeys(), nil }

func writeSettings(out io.Writer, list []ShownSetting) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "SETTING\tVALUE\tTO CHANGE\tFROM\tIN SQL")
	for _, s := range list {
		value, own, from := s.AsSetting(s.Value), cmp.Or(s.typed, s.AsSetting(s.Own)), s.Origin
		switch {
		case !s.Set:
			value = own
		case own != value && own != "":
			from += "; this node has " + own
		}
		how, inSQL := "restart", "-"
		if s.Dynamic {
			how, inSQL = "config set", s.Name+"="+s.Value
		} else if s.Set {
			how = "source change"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n",
			cli.Printable(s.Setting), cli.Printable(cmp.Or(value, "-")), how, cli.Printable(from), cli.Printable(inSQL))
	}
	return w.Flush()
}
