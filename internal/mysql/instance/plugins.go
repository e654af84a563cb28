package instance

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Libraries has the library of each active plugin, by its name in lower case. A built-in plugin has none.
type Libraries map[string]string

// ReadPlugins returns the active plugins on which tables, accounts or statements can depend. It needs no privilege.
func ReadPlugins(ctx context.Context, c Querier) (Libraries, error) {
	rows, err := Rows(ctx, c, "SELECT plugin_name AS name, plugin_library AS file FROM information_schema.plugins "+
		"WHERE plugin_status = 'ACTIVE' AND (plugin_name LIKE 'provider%' OR plugin_type IN ('STORAGE ENGINE', "+
		"'AUTHENTICATION', 'FTPARSER', 'DATA TYPE', 'FUNCTION', 'KEYRING', 'ENCRYPTION'))")
	plugins := Libraries{}
	for _, row := range rows {
		plugins[strings.ToLower(row["name"])] = row["file"]
	}
	return plugins, err
}

// Has reports whether a plugin is active.
func (p Libraries) Has(name string) bool {
	_, has := p[name]
	return has
}

// RemoteEngines are the storage engines whose tables are on other servers, or in files outside of the data directory.
var RemoteEngines = []string{"federated", "spider", "connect", "sphinx", "s3"}

// UsualLibraries are those that a scratch server loads whenever the installation has them. INSTALL PLUGIN is in no
// binlog, so the source may have got one of them after the backup.
var UsualLibraries = []string{
	"auth_ed25519.so", "auth_parsec.so", "auth_pam.so", "auth_socket.so", "mysql_no_login.so",
	"ha_archive.so", "ha_blackhole.so",
	"provider_bzip2.so", "provider_lz4.so", "provider_lzma.so", "provider_lzo.so", "provider_snappy.so",
}

// DisabledPlugins stay off in a scratch server, also if the table mysql.plugin of a copy has them.
var DisabledPlugins = slices.Concat(RemoteEngines, []string{
	// These connect to other machines.
	"feedback", "aws_key_management", "hashicorp_key_management",
	// The source has already accepted each password, and its policy may have been milder than the default.
	"simple_password_check", "cracklib_password_check", "password_reuse_check", "validate_password",
})

// Needed returns the names of the plugins that a scratch server loads from their libraries. Key
// management is left out, because a scratch server has only the keys in its data directory.
func (p Libraries) Needed() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p)), func(name string) bool {
		return p[name] == "" || slices.Contains(DisabledPlugins, name) || keyPlugin.MatchString(name)
	})
}

var keyPlugin = regexp.MustCompile(`keyring|_key_management$`)
