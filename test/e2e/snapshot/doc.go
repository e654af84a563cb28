// Package snapshot tests restores from the snapshots of volumes, with real servers on btrfs. It has only tests.
package snapshot
