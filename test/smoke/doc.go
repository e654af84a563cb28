// Package smoke has the test of the kingbus binary that `make test` runs. It needs one MySQL server of
// version 8.0 or later, and neither root nor a C compiler.
package smoke
