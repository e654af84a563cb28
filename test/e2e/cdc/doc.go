// Package cdc tests clients that read tables and then the binlog through the kingbus binary: real CDC
// clients, and dump tools. The tests build the clients of test/cdc into bin/cdc. See test/kit/rig.
package cdc
