// Package compare tests `kingbus server compare` with the real binary, and with real servers that replicate through
// a node with semi-sync. See test/kit/rig.
package compare
