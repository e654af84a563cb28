// Package rejoin makes a managed server a replica of kingbus: as it is, after a rewind of its errant transactions,
// or after a rebuild from a copy of another server.
//
// A Rejoiner does that at an operator's request, on any node. Automatic runs on the leader. It carries out the
// steps of all rewinds, and takes a former source back by itself if there is no doubt about it.
package rejoin
