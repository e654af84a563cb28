// Package fleet reads the managed MySQL servers, and decides which of them fits a purpose: as the next source, as
// the donor of a copy, or for reads. The rules are those of package health.
//
// A node has one Fleet. Regular work shares its lasting connections (Fleet.Polling). A command, and a step that
// changes a server, log in again (Fleet.Asking).
//
// The packages that act change a server through Fleet.Change. In this package, only Syncs and Rebuilds change one.
package fleet
