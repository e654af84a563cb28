// Package undo tests `kingbus undo` with the real binary, real servers and their mysql clients. The
// tests know only the command line, and the tables after a script has run. See test/kit/rig.
package undo
