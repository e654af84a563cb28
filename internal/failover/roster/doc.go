// Package roster stores what a cluster knows about its managed MySQL servers. It talks to no server.
//
// keys.go declares each key in the settings of the cluster, with its decoder. A Roster is one decoded revision:
// a Record for each server, one for the Source, and the current or last Switch. A Store reads and changes it.
//
// Roster.Distrust is the only place that says why the data of a server may not match its GTIDs.
package roster
