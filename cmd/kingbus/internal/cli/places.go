package cli

import (
	"cmp"
	"strings"

	"kingbus/internal/mysql/optionfile"
)

// UsualPlaces returns where the mysql client has its option files.
func UsualPlaces(p Process) optionfile.Places {
	env := map[string]string{}
	for _, variable := range p.Environ {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	return optionfile.Places{
		Root: p.MySQLRoot, Home: env["HOME"], MySQLHome: cmp.Or(env["MARIADB_HOME"], env["MYSQL_HOME"]),
	}
}
