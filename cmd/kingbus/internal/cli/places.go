package cli

import (
	"cmp"

	"kingbus/internal/mysql/optionfile"
)

// UsualPlaces returns where the mysql client has its option files.
func UsualPlaces(p Process) optionfile.Places {
	return optionfile.Places{
		Root: p.MySQLRoot, Home: p.Getenv("HOME"), MySQLHome: cmp.Or(p.Getenv("MARIADB_HOME"), p.Getenv("MYSQL_HOME")),
	}
}
