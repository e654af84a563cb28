// Package restore tests the archive of the kingbus binary, the recovery of a cluster from the archive,
// and point-in-time recovery of real servers. See test/kit/rig.
package restore
