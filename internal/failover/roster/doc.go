// Package roster stores what a cluster knows about its managed MySQL servers. It talks to no server.
//
// keys.go declares each key in the settings of the cluster, with its decoder. A Roster is one decoded revision:
// a Record for each server, one for the Source, and the current or last Switch. A Store reads and changes it.
//
// Roster.Wrong is the table of all reasons why a server may have wrong rows: see package distrust.
package roster
