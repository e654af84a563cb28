// Package prepare finds out what MySQL and MariaDB servers lack for kingbus, and removes it.
//
// Inspect reads the Facts of one server, and changes nothing. Facts.Lacks judges them without I/O.
package prepare
